"""Convert a handler's exception into a `Failure`: its kind, its message and the user's part of the traceback."""

import traceback
from pathlib import Path
from types import TracebackType
from typing import Any, Final

import msgspec

from wsaios.config.secrets import without_secrets
from wsaios.engines.provider.response import read_body
from wsaios.kernel.codec.text import storable
from wsaios.kernel.ports.model import ErrorResponse
from wsaios.kernel.providers.stored_response import StoredResponse, stored_response
from wsaios.kernel.tasks.task import Failure

MAX_MESSAGE_CHARS: Final = 2_000
MAX_TRACEBACK_CHARS: Final = 4_000
MAX_FRAMES: Final = 20
_BODY_CHARS: Final = 1_000
_RESPONSE_BYTES: Final = 16_000
_RETRY_HEADERS: Final = ("retry-after", "retry-after-ms", "x-should-retry")
_HEADER_CHARS: Final = 64
_KIND_ATTRIBUTE: Final = "_wsaios_kind"

_OWN: Final = tuple(str(Path(__file__).parents[1] / package) for package in ("invoke", "local"))


def failure_of(error: BaseException, source: BaseException | None = None) -> Failure:
    """Return the `Failure` to store for an exception. Never raises, even if the exception's own methods do.

    `source` is the provider's error that `error` is or wraps. Its message is added if the wrapper hides it.
    """
    source = error if source is None else source
    message = public_message_of(error)
    inner = public_message_of(source)
    answer = response_body_of(source)
    if inner not in message:
        message = shortened(f"{message}\nCaused by {_kind(source)}: {inner}", MAX_MESSAGE_CHARS)
    if answer:
        message = shortened(f"{message}\nResponse body: {without_secrets(answer)}", MAX_MESSAGE_CHARS)
    trace = _response(error) if issubclass(type(error), ErrorResponse) else _traceback(error)
    return Failure(_stored_kind(error), message, trace)


def store_kind_as(error: BaseException, kind: str) -> None:
    """Have the failure of this exception stored with `kind`, and not with the name of its class."""
    vars(error)[_KIND_ATTRIBUTE] = kind


def _stored_kind(error: BaseException) -> str:
    # A class may override `__getattribute__`.
    return str(BaseException.__dict__["__dict__"].__get__(error).get(_KIND_ATTRIBUTE) or _kind(error))


def response_body_of(error: BaseException) -> str:
    """Return the start of the response body attached to `error`, or "" if there is none to add to its message.

    Model clients already put the body in their message; HTTP clients give only the status. Never raises.
    """
    try:
        if hasattr(error, "body") or hasattr(error, "details"):
            return ""
        return read_body(getattr(error, "response", None))[:_BODY_CHARS].strip()
    except BaseException:  # noqa: BLE001  # the exception's attributes run third-party code
        return ""


def message_of(error: BaseException) -> str:
    """Return the exception's message, truncated to `MAX_MESSAGE_CHARS`."""
    return shortened(_message(error), MAX_MESSAGE_CHARS)


def public_message_of(error: BaseException) -> str:
    """Return `message_of` without the configured secrets. They go first, so that none is cut in two."""
    return shortened(without_secrets(_message(error)), MAX_MESSAGE_CHARS)


def redacted_failure(failure: Failure) -> Failure:
    """Remove this process's secrets from the failure of a worker process, which has not read the configuration."""
    is_json = stored_response(failure.traceback) is not None
    trace = failure.traceback if is_json else without_secrets(failure.traceback)
    return msgspec.structs.replace(failure, message=without_secrets(failure.message), traceback=trace)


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


def _response(error: Any) -> str:
    """Return a model server's answer in place of a traceback, which would show none of the user's code."""
    body = error.body if len(msgspec.json.encode(error.body)) < _RESPONSE_BYTES else None
    headers = getattr(error, "headers", {})
    retry = {name: headers[name][:_HEADER_CHARS] for name in _RETRY_HEADERS if name in headers}
    return StoredResponse(error.status_code, body, retry).as_traceback()


def _traceback(error: BaseException) -> str:
    frames = user_frames(error.__traceback__)
    if frames is None:
        return ""
    try:
        summary = traceback.TracebackException(type(error), error, frames, limit=-MAX_FRAMES, compact=True)
        text = storable(without_secrets("".join(summary.format())))
    except BaseException:  # noqa: BLE001  # without a traceback, the failure still has a kind and a message
        return ""
    if len(text) <= MAX_TRACEBACK_CHARS:
        return text
    return "…" + text[1 - MAX_TRACEBACK_CHARS :]


def user_frames(frames: TracebackType | None) -> TracebackType | None:
    """Return a traceback without the frames of the engine at its start."""
    while frames is not None and frames.tb_frame.f_code.co_filename.startswith(_OWN):
        frames = frames.tb_next
    return frames
