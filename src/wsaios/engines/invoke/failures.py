"""Convert a handler's exception into a `Failure`: its kind, its message and the user's part of the traceback."""

import traceback
from pathlib import Path
from types import TracebackType
from typing import Final

from wsaios.engines.refusal import response_body_of
from wsaios.kernel.codec.text import storable
from wsaios.kernel.task import Failure

MAX_MESSAGE_CHARS: Final = 2_000
MAX_TRACEBACK_CHARS: Final = 4_000
MAX_FRAMES: Final = 20

_OWN: Final = tuple(str(Path(__file__).parents[1] / package) for package in ("invoke", "local"))


def failure_of(error: BaseException) -> Failure:
    """Return the `Failure` to store for an exception. Never raises, even if the exception's own methods do."""
    message, answer = message_of(error), response_body_of(error)
    if answer:
        message = shortened(f"{message}\nResponse body: {answer}", MAX_MESSAGE_CHARS)
    return Failure(_kind(error), message, _traceback(error))


def message_of(error: BaseException) -> str:
    """Return the exception's message, truncated to `MAX_MESSAGE_CHARS`."""
    return shortened(_message(error), MAX_MESSAGE_CHARS)


def shortened(text: str, chars: int) -> str:
    """Make `text` safe to store and truncate it to `chars` characters, marking a cut with an ellipsis."""
    text = storable(text)
    return text if len(text) <= chars else text[: chars - 1] + "…"


def _kind(error: BaseException) -> str:
    """Return the exception's class name, bypassing any `__name__` that a metaclass defines."""
    return str(type.__dict__["__name__"].__get__(type(error)))


def _message(error: BaseException) -> str:
    try:
        return str(error)
    except BaseException as inner:  # noqa: BLE001  # __str__ is user code and may even raise SystemExit
        return f"(its __str__ raised {_kind(inner)})"


def _traceback(error: BaseException) -> str:
    frames = _user_frames(error.__traceback__)
    if frames is None:
        return ""
    try:
        summary = traceback.TracebackException(type(error), error, frames, limit=-MAX_FRAMES, compact=True)
        text = storable("".join(summary.format()))
    except BaseException:  # noqa: BLE001  # without a traceback, the failure still has a kind and a message
        return ""
    if len(text) <= MAX_TRACEBACK_CHARS:
        return text
    return "…" + text[1 - MAX_TRACEBACK_CHARS :]


def _user_frames(frames: TracebackType | None) -> TracebackType | None:
    while frames is not None and frames.tb_frame.f_code.co_filename.startswith(_OWN):
        frames = frames.tb_next
    return frames
