"""Find the response in a client's exception. Reading an exception runs third-party code, so any call here may raise."""

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

_BODY_BYTES: Final = 4000
_MAX_DEPTH: Final = 8
_STATUSES: Final = range(100, 600)


class Response(NamedTuple):
    """What an exception reveals of a response.

    Attributes:
        status: The HTTP status, or 0 if there is none.
        headers: The headers, with lower-case names.
        body: The start of the body, as text or as the `repr` of the parsed JSON; "" if it has not been read.
        code: botocore's error code in lower case, or "".
    """

    status: int
    headers: Mapping[str, str]
    body: str
    code: str = ""


def causes(error: BaseException) -> Iterator[BaseException]:
    """Yield `error` and the exceptions that it wraps, outermost first.

    An exception that was merely being handled (`__context__`) is left out: the new one may have nothing to do with it.
    """
    inner: object = error
    for _ in range(_MAX_DEPTH):
        if not isinstance(inner, Exception):
            return
        yield inner
        inner = _wrapped(inner)


def _wrapped(error: Exception) -> object:
    if error.__cause__ is not None:
        return error.__cause__
    if isinstance(error, ExceptionGroup):
        return error.exceptions[0]
    attempt = getattr(error, "last_attempt", None)  # tenacity
    if attempt is not None:
        return attempt.exception(timeout=0)
    return getattr(error, "reason", None)  # urllib


def response_of(error: BaseException) -> Response:
    """Return the response that `error` itself carries. No attribute that could block on the network is read."""
    response = getattr(error, "response", None)
    if isinstance(response, dict):  # botocore
        meta = response.get("ResponseMetadata", {})
        details = response.get("Error", {})
        code = str(details.get("Code", "")).lower()
        return Response(meta.get("HTTPStatusCode", 0), _headers(meta.get("HTTPHeaders")), str(details), code)
    # `body` is the parsed body in openai and anthropic, `details` in google-genai.
    parsed = getattr(error, "body", None) or getattr(error, "details", None)
    body = str(parsed)[:_BODY_BYTES] if isinstance(parsed, dict | list | str | bytes) else read_body(response)
    headers = getattr(error, "headers", None) or getattr(response, "headers", None)
    return Response(_status(error) or _status(response), _headers(headers), body)


def read_body(response: Any) -> str:
    """Return the start of a response's body if it has been read already."""
    read = getattr(response, "_content", b"")  # httpx and requests keep it here; `.content` needs the whole body
    return read[:_BODY_BYTES].decode(errors="replace") if isinstance(read, bytes) else ""


def _status(source: Any) -> int:
    # `code` comes last because aiohttp deprecates it.
    for name in ("status_code", "status", "code"):
        status = getattr(source, name, None)
        if isinstance(status, int) and status in _STATUSES:
            return status
    return 0


def _headers(headers: Any) -> dict[str, str]:
    pairs = headers.items() if hasattr(headers, "items") else ()
    return {str(name).lower(): value for name, value in pairs if isinstance(value, str)}
