"""Convert an HTTP response into a result or an error."""

from typing import Any, Final

import httpx
import msgspec

from wsaios.engines.http.errors import ReplyRefused, StatusFailed, TooManyRequests
from wsaios.engines.provider.retry_after import RETRY_AFTER_STATUSES, TOO_MANY, parse_retry_after

ERROR_BODY_BYTES: Final = 2_000
KEPT_HEADERS: Final = (
    "content-type",
    "content-length",
    "content-location",
    "date",
    "etag",
    "last-modified",
    "link",
    "location",
    "retry-after",
    "x-request-id",
)


def shown(url: httpx.URL) -> str:
    """Return the URL for display, without the user, password and query, which may contain secrets."""
    return str(url.copy_with(username=None, password=None, query=None, fragment=None))


async def result_of(response: httpx.Response, max_bytes: int) -> dict[str, Any]:
    """Return the status, the `KEPT_HEADERS` and the body: ``json`` if declared and valid as JSON, else ``text``.

    Raises:
        ReplyRefused: the body is longer than `max_bytes`, or is compressed although that was not requested.
    """
    encoding = response.headers.get("content-encoding", "identity")
    if encoding not in ("", "identity"):
        raise ReplyRefused(shown(response.url), f"the response is compressed ({encoding}), which was not requested")
    body = await _read(response, max_bytes + 1)
    if len(body) > max_bytes:
        raise ReplyRefused(shown(response.url), f"the response is longer than the limit of {max_bytes} bytes")
    headers = {name: response.headers[name] for name in KEPT_HEADERS if name in response.headers}
    answer: dict[str, Any] = {"status": response.status_code, "headers": headers}
    kind = response.headers.get("content-type", "").partition(";")[0].strip().lower()
    if kind == "application/json" or kind.endswith("+json"):
        try:
            return answer | {"json": msgspec.json.decode(body)}
        except msgspec.DecodeError, RecursionError:
            pass
    return answer | {"text": _text(body, response)}


async def failure_of(response: httpx.Response, now_s: float) -> StatusFailed:
    """Return the error for an unsuccessful status, with the start of the body. `now_s` is Unix time."""
    body = await _read(response, ERROR_BODY_BYTES)
    compressed = response.headers.get("content-encoding", "identity") not in ("", "identity")
    text = "" if compressed else _text(body, response).strip()
    asks = response.headers.get("retry-after") if response.status_code in RETRY_AFTER_STATUSES else None
    wait_s = None if asks is None else parse_retry_after(asks, now_s)
    kind = TooManyRequests if response.status_code == TOO_MANY else StatusFailed
    return kind(shown(response.url), response.status_code, text, wait_s)


async def _read(response: httpx.Response, at_most: int) -> bytes:
    body = bytearray()
    async for chunk in response.aiter_raw():
        body += chunk
        if len(body) >= at_most:
            break
    return bytes(body[:at_most])


def _text(body: bytes, response: httpx.Response) -> str:
    try:
        text = body.decode(response.charset_encoding or "utf-8", errors="replace")
    except LookupError, ValueError:
        # The charset is unknown or is not a usable text encoding.
        text = body.decode(errors="replace")
    # Some encodings can produce lone surrogates, which a JSON result cannot contain.
    return text.encode(errors="replace").decode()
