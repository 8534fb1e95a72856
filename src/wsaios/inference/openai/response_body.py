"""Decode a model server's response or event, and raise the error that it reports, whatever its HTTP status."""

import re
from http import HTTPStatus
from typing import Any, Final

import aiohttp
import msgspec

from wsaios.inference.endpoints.server import Server
from wsaios.inference.openai.advice import advice_for, lacks_version, proxy_advice
from wsaios.inference.openai.answers import piece_of
from wsaios.inference.openai.errors import (
    ApiError,
    ConnectionDropped,
)
from wsaios.inference.openai.pdf_parts import with_way_round
from wsaios.kernel.codec.foreign_json import decode_response
from wsaios.kernel.ports.model import UnusableAnswer

_decode_object: Final = msgspec.json.Decoder(dict[str, Any]).decode
_MESSAGE_CHARS: Final = 1000
NOT_SUCCESSFUL: Final = 300
_NO_SUCH_PATH: Final = re.compile(rb'\s*(<!doctype html|<html|\{\s*"error":\s*"Unexpected endpoint)', re.IGNORECASE)
"""What a gateway with a web page, or LM Studio, answers with status 200 for a path that it does not have."""
_TITLE: Final = re.compile(r"<title>([^<]+)</title>", re.IGNORECASE)
_IS_BUSY: Final = re.compile("rate_limit|overloaded|unavailable")
_STATUS_BY_TYPE: Final = {
    "invalid_request_error": 400,
    "authentication_error": 401,
    "permission_error": 403,
    "server_error": 500,
    "api_error": 500,
}
"""For an error inside a successful response that has no status as its code."""


def document_of(server: Server, response: aiohttp.ClientResponse, data: bytes) -> dict[str, Any]:
    """Return the JSON object in `data`. Raises `ApiError`, `ConnectionDropped` or `UnusableAnswer`."""
    if response.status >= NOT_SUCCESSFUL:
        raise _api_error(server, response, _decode(data))
    if _NO_SUCH_PATH.match(data) and (lacks_version(server) or server.proxy):
        status = HTTPStatus.NOT_FOUND.value
        advice = advice_for(server, status, "") if lacks_version(server) else f"; {proxy_advice(server)}"
        message = f"{server.route} has no API at this address{advice}"
        raise ApiError(message, status, {}, {"message": message})
    document = _decode(data)
    if not isinstance(document, dict):
        raise _error_for_non_object(server, response, data, document)
    if _may_report_error(data) and (error := _error_in(document)):
        raise _api_error(server, response, error)
    return document


def list_or_document_of(server: Server, response: aiohttp.ClientResponse, data: bytes) -> dict[str, Any] | list[Any]:
    """Return the list of ranked documents with which SGLang answers, or else what `document_of` returns."""
    if response.status < NOT_SUCCESSFUL and data.lstrip().startswith(b"["):
        ranked = _decode(data)
        if isinstance(ranked, list) and all(isinstance(result, dict) and "index" in result for result in ranked):
            return ranked
    return document_of(server, response, data)


def _error_for_non_object(server: Server, response: aiohttp.ClientResponse, data: bytes, document: object) -> Exception:
    """Return the error for a successful response whose `data` is not a JSON object, but decodes to `document`."""
    if not data.strip():
        # Under load, DeepSeek sends blank lines while a request waits, and may then give up.
        message = f"{server.label} closed the response without an answer; it may be overloaded"
        return ApiError(message, HTTPStatus.SERVICE_UNAVAILABLE.value, {}, {"message": message})
    if isinstance(document, str) and document.lstrip().startswith('{"') and response.content_length is None:
        return ConnectionDropped(f"the response from {server.label} ended in the middle of a JSON object")
    if isinstance(document, list) and len(document) == 1 and (error := _error_in(document[0])):
        return _api_error(server, response, error)
    start = server.key.redact_error(data.decode(errors="replace"))[:200]
    return UnusableAnswer(f"{server.label} did not answer with a JSON object; check the base URL: {start!r}")


def _may_report_error(data: bytes) -> bool:
    """Return whether JSON may have the word that `_error_in` looks for, written plainly or with escapes."""
    return b'"error"' in data or b"\\u00" in data


def event_of(server: Server, response: aiohttp.ClientResponse, data: bytes) -> dict[str, Any]:
    """Return the JSON object in an event of a successful stream. It raises what `document_of` raises."""
    # Every error that `_error_in` finds has this word as a name or as a value.
    if b'"error"' not in data:
        try:
            return _with_usage(_decode_object(data))
        except msgspec.MsgspecError, UnicodeDecodeError:
            pass
    return _with_usage(document_of(server, response, data))


def _with_usage(event: dict[str, Any]) -> dict[str, Any]:
    """Return an event with its token counts in the usual place. Groq may have them only in a field of its own."""
    if "x_groq" in event and isinstance(groq := event["x_groq"], dict) and groq.get("usage") and not event.get("usage"):
        return event | {"usage": groq["usage"]}
    return event


def _error_in(document: dict[str, Any]) -> dict[str, Any] | None:
    """Return the object that holds a successful response's error, unless a part of an answer was paid for."""
    match document:
        case {"choices": [{"finish_reason": "error"} | {"error": dict()}], "usage": {"completion_tokens": int(n)}} if n:
            pass
        case {"choices": [{"message": {"content": str(text)}, "finish_reason": "error"}]} if text:
            pass
        case {"error": error} if error:
            return document
        case {"x_groq": {"error": error}} if error:
            return {"error": error}
        case {"object": "error"}:
            return document
        case {"choices": [{"error": dict(error)} as choice]} if error and "delta" not in choice:
            # In a stream it becomes the finish reason instead, because the usage may still follow.
            return None if piece_of(document).value else {"error": error}
    return None


def _status_of(error: object, default: int) -> int:
    """Return the HTTP status that the error in a successful response stands for."""
    if not isinstance(error, dict):
        return default
    for name in ("code", "status", "status_code"):
        if re.fullmatch("[45][0-9][0-9]", code := str(error.get(name))):
            return int(code)
    return default if _IS_BUSY.search(str(error.get("code"))) else _STATUS_BY_TYPE.get(str(error.get("type")), default)


def _api_error(server: Server, response: aiohttp.ClientResponse, document: object) -> ApiError:
    body = server.key.redact_error(document)
    if isinstance(body, list) and len(body) == 1:  # Gemini
        body = body[0]
    if isinstance(body, dict):
        body = body.get("error") or body
    headers = {name.lower(): server.key.redact(value) for name, value in response.headers.items()}
    message = body.get("message") if isinstance(body, dict) else body
    if not isinstance(message, str):
        message = msgspec.json.encode(body).decode()
    elif isinstance(body, dict) and (code := body.get("code") or body.get("type")) and code != response.status:
        message = f"{message} ({code})"
    elif isinstance(body, str) and (title := _TITLE.search(body)):
        message = title[1]
    if "location" in headers:
        headers["location"] = server.key.redact_error(headers["location"].partition("?")[0])
        message = f"it redirects to {headers['location']}; correct the base URL"
    status = response.status if response.status >= NOT_SUCCESSFUL else "with an error"
    text = f"{server.route} answered {status}: {message.strip()[:_MESSAGE_CHARS] or 'no message'}"
    status_code = response.status if response.status >= NOT_SUCCESSFUL else _status_of(body, response.status)
    if advice := advice_for(server, status_code, body, response.url.path):
        text = text.removesuffix(".") + advice
    error = ApiError(text, status_code, headers, body)
    error.is_json = not isinstance(document, str)
    error.awaits_renewal = server.key.awaits_renewal(status_code)
    return with_way_round(error)


def _decode(data: bytes) -> Any:
    """Return the JSON value in `data`, or else its text."""
    try:
        return decode_response(data)
    except msgspec.MsgspecError:
        return data.decode(errors="replace")
