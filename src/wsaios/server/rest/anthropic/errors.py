"""Render errors as the error objects of Anthropic's API."""

from typing import Any, Literal

import msgspec
from starlette.responses import Response

from wsaios.engines.provider.classify import refuses_input
from wsaios.inference.messages_api.errors import error_type
from wsaios.server.rest.openai import errors as openai_errors


class AnthropicErrorDetail(msgspec.Struct):
    """What went wrong."""

    type: str
    message: str


class AnthropicError(msgspec.Struct, kw_only=True):
    """An error of Anthropic's API."""

    type: Literal["error"] = "error"
    error: AnthropicErrorDetail


def error_of(status: int, message: object) -> AnthropicError:
    """Return the body, or the event, for an error with this HTTP status."""
    return AnthropicError(error=AnthropicErrorDetail(error_type(status), str(message)))


def error_response(error: Exception) -> Response:
    """Return the answer to a request that failed."""
    return translated_error(openai_errors.error_response(error))


def without_retry(response: Response) -> Response:
    """Change an error response so that clients raise at once, and return it."""
    response.headers["x-should-retry"] = "false"
    # opencode ignores that header, and sleeps for as long as this one says.
    del response.headers["retry-after"]
    return response


def translated_error(response: Response) -> Response:
    """Return an error response of the chat API in Anthropic's form, with the same status, message and headers."""
    try:
        message = msgspec.json.decode(response.body, type=dict[str, dict[str, Any]])["error"]["message"]
    except msgspec.MsgspecError, KeyError:
        # A proxy between a standby and its leader may have answered.
        message = bytes(response.body).decode(errors="replace")
    headers = {name: value for name, value in response.headers.items() if not name.startswith("content-")}
    if refuses_input(response.status_code, str(message)):
        # Anthropic's clients would repeat the request, because of its status 500.
        headers["x-should-retry"] = "false"
    body = msgspec.json.encode(error_of(response.status_code, message))
    return Response(body, response.status_code, headers, "application/json")
