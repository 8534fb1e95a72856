"""Render errors as the OpenAI API's error objects."""

import re
from http import HTTPStatus
from typing import Final

import msgspec
from starlette.exceptions import HTTPException
from starlette.responses import Response

from wsaios.kernel import errors
from wsaios.server.rest import problems

_CODES: Final[dict[type[Exception], tuple[str, str]]] = {
    errors.Unauthenticated: ("invalid_request_error", "invalid_api_key"),
    errors.RateLimited: ("requests", "rate_limit_exceeded"),
    errors.QueueFull: ("requests", "rate_limit_exceeded"),
    errors.QuotaExceeded: ("insufficient_quota", "insufficient_quota"),
}
_LOCATION: Final = re.compile(r"^(query|path|body)(\.|$)")


class ErrorDetail(msgspec.Struct):
    """What went wrong. `param` names the wrong field, if there is one."""

    message: str
    type: str
    param: str | None = None
    code: str | None = None


class ErrorObject(msgspec.Struct):
    """An error of the OpenAI API."""

    error: ErrorDetail


class Refusal(HTTPException):
    """An error with the status, `param` and `code` that the OpenAI API gives it."""

    def __init__(self, status: int, message: str, *, param: str | None = None, code: str | None = None) -> None:
        super().__init__(status, message)
        self.param = param
        self.code = code


def missing(param: str) -> Refusal:
    """Return the error for a required parameter that was not given."""
    return Refusal(400, f"Missing required parameter: '{param}'.", param=param, code="missing_required_parameter")


def error_of(error: Exception) -> tuple[int, ErrorObject]:
    """Return the HTTP status and the body for an error."""
    if isinstance(error, errors.InvalidInput):
        param = _LOCATION.sub("", error.field) or None
        if param and error.code == "missing_required_parameter":
            error = missing(param)
        else:
            error = Refusal(400, problems.problem_of(error).detail, param=param, code="invalid_value")
    problem = problems.problem_of(error)
    status = HTTPStatus.BAD_REQUEST if problem.status == HTTPStatus.UNPROCESSABLE_ENTITY else problem.status
    detail = ErrorDetail(
        problem.detail, "invalid_request_error" if status < HTTPStatus.INTERNAL_SERVER_ERROR else "server_error"
    )
    if isinstance(error, Refusal):
        detail.param = error.param
        detail.code = error.code
    elif type(error) in _CODES:
        detail.type, detail.code = _CODES[type(error)]
    return status, ErrorObject(detail)


def error_response(error: Exception) -> Response:
    """Return the answer to a request that failed."""
    status, body = error_of(error)
    headers = problems.headers_of(error)
    if status == HTTPStatus.CONFLICT or isinstance(error, errors.Unacknowledged):
        # The official clients would otherwise repeat the request, in vain or with a second effect.
        headers["x-should-retry"] = "false"
    return Response(msgspec.json.encode(body), status, headers, "application/json")
