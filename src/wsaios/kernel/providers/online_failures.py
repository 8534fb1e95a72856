"""Reduce the failure of an online call to what may be stored and logged, since a server's error can quote the chat."""

import re
from typing import Final

from wsaios.kernel.costs.usage import QUOTA_USED_UP
from wsaios.kernel.providers.stored_response import StoredResponse, stored_response
from wsaios.kernel.tasks.task import Failure

QUOTA_FULL: Final = "QuotaFull"
"""The kind of an online call that expired while its tenant's own tasks filled the quota of running calls."""
_QUOTE_ANSWERS: Final = frozenset({"UnusableAnswer", "BrokenOffAnswer", "NotAResponse", "SchemaMismatch", "ModelError"})
_OWN_WORDS: Final = frozenset(
    {
        "Cancelled",
        "ConnectTimeout",
        "ConnectionDropped",
        "ConnectionFailed",
        "InvalidInput",
        "InvalidRequest",
        "Lost",
        "MissingExtra",
        "ModelCrashed",
        "ModelUnavailable",
        "NoWorker",
        "NotRunning",
        "Poison",
        "Rejected",
        "ResponseTimeout",
        "ResultNotJson",
        "ResultTooLarge",
        "TimedOut",
        "TooCostly",
        "UnknownHandler",
        "UnknownModel",
        "WrongLane",
        QUOTA_FULL,
        QUOTA_USED_UP,
    }
)
"""The kinds whose messages WSAIOS writes. Any other may come from a user's model class, or a client that it calls."""
_WITHHELD: Final = "only the caller got the message, which can quote the chat"
_FRAMES: Final = re.compile(r"Traceback \(most recent call last\):\n(?:  .*\n)+")
_START_OF_QUOTE: Final = re.compile(r": |\n")
"""Each of our messages says what happened first, and quotes the server only after a colon."""
_CODE: Final = re.compile(r"[\w.-]{1,64}", re.ASCII)


def failure_key(task: int) -> str:
    """Return the key in `TRANSIENT_RESULTS` under which a call's whole failure waits for its caller."""
    return f"{task}.failure"


def codes_in(body: object) -> dict[str, object]:
    """Return the ``code`` and the ``type`` of an error's body, unless they are free text."""
    if not isinstance(body, dict):
        return {}
    return {name: body[name] for name in ("code", "type") if body.get(name) and _CODE.fullmatch(str(body[name]))}


def without_server_text(failure: Failure) -> Failure:
    """Return a failure with only its kind, status and code, and our own words."""
    summary = _START_OF_QUOTE.split(failure.message, maxsplit=1)[0]
    response = stored_response(failure.traceback)
    if response is None:
        return Failure(failure.kind, summary) if failure.kind in _QUOTE_ANSWERS else _without_foreign_message(failure)
    status, body, retry_headers = response
    text = body.get("message") if isinstance(body, dict) else body
    if failure.kind == "InvalidField" or text == failure.message:
        # We wrote this body. A server's text would follow the server's name in the message.
        return failure
    codes = codes_in(body)
    code = codes.get("code") or codes.get("type")
    # The code of llama.cpp and vLLM only repeats the status.
    name = codes.get("type") if code == status else code
    message = f"{summary} ({name})" if name else summary
    if isinstance(text, str):
        message += _advice(failure.message.removeprefix(f"{summary}: "), text, code)
    return Failure(failure.kind, message, StoredResponse(status, codes, retry_headers).as_traceback())


def _without_foreign_message(failure: Failure) -> Failure:
    """Reduce an exception that is not ours to its kind, and the frames that precede any message in its traceback."""
    if failure.kind in _OWN_WORDS:
        return failure
    frames = _FRAMES.match(failure.traceback)
    return Failure(failure.kind, failure.message and _WITHHELD, frames[0] if frames else "")


def _advice(detail: str, server_text: str, code: object) -> str:
    """Return the advice that we added after a server's text and code; nothing if the end of that text is unclear."""
    quoted = server_text.strip().removesuffix(".")
    if not detail.startswith(quoted):
        return ""
    rest = detail.removeprefix(quoted).removeprefix(".").removeprefix(f" ({code})")
    return rest if rest.startswith("; ") else ""
