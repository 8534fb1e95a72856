"""The lines of the input, output and error files of the OpenAI Batch API."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from wsaios.inference.formats.requests import INPUT_FIELDS, check_request
from wsaios.inference.formats.responses import error_response
from wsaios.kernel.errors import InvalidInput, InvalidLine
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.model import ApiRequest
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Failure

ID_FIELD: Final = "custom_id"
_AZURE_URLS: Final = {url.removeprefix("/v1"): url for url in INPUT_FIELDS}
_CODES: Final = {"url": "invalid_url", "body.stream": "streaming_unsupported"}
_NOT_RUN: Final = {
    State.CANCELLED: ("batch_cancelled", "The request was cancelled before it finished."),
    State.EXPIRED: ("batch_expired", "The request expired before it could run."),
}


class BatchLine(msgspec.Struct, frozen=True):
    """A valid input line. `arguments` are those of its model task."""

    custom_id: str
    url: str
    model: str | None
    arguments: dict[str, Any]


def is_batch_line(values: Mapping[str, Any]) -> bool:
    """Return whether a row is meant as a line of a batch file. It may still be invalid."""
    return isinstance(values.get("body"), dict) and not values.keys().isdisjoint({ID_FIELD, "method"})


def standard_url(url: str) -> str:
    """Return the URL of a line or a batch as OpenAI writes it. Azure leaves out the ``/v1``."""
    return _AZURE_URLS.get(url, url)


def parse_line(
    values: Mapping[str, Any], *, url: str | None = None, model: str | None = None, any_content: bool = False
) -> BatchLine:
    """Validate a decoded line, which must have this `url` and `model` if they are given. Ids may repeat.

    With `any_content`, a request whose input or parameters are invalid passes. Its task then fails without a call.

    Raises:
        InvalidLine: names the field.
    """
    for name in (ID_FIELD, "method", "url", "body"):
        if values.get(name) is None:
            raise InvalidLine("missing_required_parameter", name, "is missing")
    if not (isinstance(values[ID_FIELD], str) and values[ID_FIELD]):
        raise InvalidLine("invalid_request", ID_FIELD, "must be a non-empty string")
    if values["method"] != "POST":
        raise InvalidLine("invalid_request", "method", 'must be "POST"')
    given = standard_url(values["url"]) if isinstance(values["url"], str) else values["url"]
    if url is not None and given != url:
        raise InvalidLine("invalid_url", "url", f"must be {url} in every line of this batch")
    try:
        request = check_request(given, values["body"])
    except InvalidInput as error:
        if not any_content or error.field in {*_CODES, "body"}:
            raise InvalidLine(_CODES.get(error.field, "invalid_request"), error.field, error.reason) from None
        request = ApiRequest(given, values["body"])
    named = request.body.get("model")
    if not isinstance(named, str | None):
        raise InvalidLine("invalid_request", "body.model", "must be a string")
    if model is not None and named != model:
        raise InvalidLine("model_mismatch", "body.model", f"must be {model!r:.80} in every line of this batch")
    return BatchLine(values[ID_FIELD], request.url, named, {"url": request.url, "body": request.body})


def output_line(task: int, custom_id: str, result: bytes) -> bytes:
    """Return the line of the output file for a task that succeeded. `result` is its result as JSON."""
    return _line(task, custom_id, (200, msgspec.Raw(result)), None)


def error_line(task: int, custom_id: str, state: int, failure: Failure | None) -> bytes:
    """Return the line of the error file for a task that ended without a result."""
    if not_run := _NOT_RUN.get(State(state)):
        return _line(task, custom_id, None, {"code": not_run[0], "message": not_run[1]})
    failure = failure or Failure(State(state).word, "")
    return _line(task, custom_id, error_response(failure.kind, failure.message, failure.traceback), None)


def _line(task: int, custom_id: str, answer: tuple[int, object] | None, error: object) -> bytes:
    unique = encode(task).partition("_")[2]
    response = answer and {"status_code": answer[0], "request_id": f"req_{unique}", "body": answer[1]}
    line = {"id": f"batch_req_{unique}", ID_FIELD: custom_id, "response": response, "error": error}
    return msgspec.json.encode(line) + b"\n"
