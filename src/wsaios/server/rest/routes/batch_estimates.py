"""Preview a file, and estimate the cost of a batch without submitting it."""

import time
from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec
from starlette.datastructures import UploadFile

from wsaios.engines.turns import turn
from wsaios.inference.formats.requests import is_request, request_input
from wsaios.inference.serving.cost_estimates import Candidate, CostEstimator, WayEstimate
from wsaios.kernel.errors import InvalidInput, UnknownHandler
from wsaios.kernel.ports.model import ModelInput
from wsaios.kernel.task import MODEL, HandlerSpec, ModelSpec
from wsaios.scheduler.planning.cascade_options import cheap_handlers
from wsaios.scheduler.planning.model_inputs import model_input
from wsaios.scheduler.planning.row_checks import first_calls
from wsaios.server.access.identity import Role
from wsaios.server.rest import bodies
from wsaios.server.rest.routes.batch_uploads import (
    UPLOAD_FORM,
    NewBatch,
    in_thread,
    reading_options,
    uploaded,
)
from wsaios.server.rest.routing import Call, Routes
from wsaios.server.rest.row_work import bounded_calls
from wsaios.tables.options import TableOptions

routes: Final = Routes("batches")
_SHOWN_ROWS: Final = 5
_SHOWN_PROMPTS: Final = 3
_SEARCHED_ROWS: Final = 100
_SHOWN_CHARS: Final = 500
_FILE_FORM: Final[dict[str, Any]] = UPLOAD_FORM | {
    "required": ["file"],
    "properties": {name: UPLOAD_FORM["properties"][name] for name in ("file", *TableOptions.__struct_fields__)},
}


class FilePreview(msgspec.Struct):
    """The columns of a file's first 100 rows, and the first five rows as texts of at most 500 characters."""

    columns: list[str]
    rows: list[list[str]]


class BatchEstimate(msgspec.Struct):
    """What the first model of a batch would use, estimated from the number of characters.

    `max_output_tokens` is null unless the batch or the model limits every answer. `ways` has the cost online, as a
    provider's batch and with its cheap model, in `currency` if that is known. Attachments, later stages and answers
    that could be reused are not taken into account. `first` has the messages of the first three rows, without
    the system text that the operator has configured for the model. `notes` say how an uploaded file would be used.
    """

    rows: int
    input_tokens: int
    max_output_tokens: int | None
    currency: str | None
    ways: list[WayEstimate]
    first: list[list[dict[str, Any]]] = []
    notes: list[str] = []


@routes.add("POST", "/batches/preview/upload", Role.SUBMITTER, consumes={"multipart/form-data": _FILE_FORM})
async def preview_upload(call: Call) -> FilePreview:
    """Show the columns and the first rows of a file. Nothing is submitted."""
    form = await bodies.form(call.request, bodies.UPLOAD_BYTES)
    try:
        file = form.get("file")
        if form.keys() - _FILE_FORM["properties"].keys() or not isinstance(file, UploadFile):
            others = ", ".join(TableOptions.__struct_fields__)
            raise InvalidInput("form", f"needs a file named `file`, and may have {others}")
        given = file.file, file.filename or "", reading_options(form), _SEARCHED_ROWS
        async with turn("file", call.identity.tenant):
            rows = await in_thread(call, call.gateway.first_rows, *given)
            return await in_thread(call, _preview, rows)
    finally:
        await form.close()


@routes.add("POST", "/batches/estimate", Role.SUBMITTER, body_bytes=bodies.LARGE_BODY_BYTES)
async def estimate_batch(call: Call, body: NewBatch) -> BatchEstimate:
    """Estimate the cost of a model's batch in each way of running it. Nothing is submitted."""
    options = body.given("handler", "rows", "name", "keep")
    return await in_thread(call, _estimate, call, body.handler, body.rows, options)


@routes.add("POST", "/batches/estimate/upload", Role.SUBMITTER, consumes={"multipart/form-data": UPLOAD_FORM})
async def estimate_upload(call: Call) -> BatchEstimate:
    """Estimate the cost of a file's rows, from the same form as for an upload. Nothing is submitted."""
    async with uploaded(call) as (handler, _, options, rows):
        estimate = await in_thread(call, _estimate, call, handler, rows.stored(), options)
        return msgspec.structs.replace(estimate, notes=rows.notes)


def _preview(rows: list[dict[str, Any]]) -> FilePreview:
    def text(value: object) -> str:
        return (value if isinstance(value, str) else msgspec.json.encode(value).decode())[:_SHOWN_CHARS]

    columns = list(dict.fromkeys(name for row in rows for name in row))
    return FilePreview(columns, [[text(row.get(name, "")) for name in columns] for row in rows[:_SHOWN_ROWS]])


def _input_of(row: Mapping[str, Any], model: ModelSpec, system: str | None) -> ModelInput:
    if is_request(row):
        return request_input(row, system=system, params=model.token_limits)
    return model_input(row, embeds=model.embeds, system=system, params=model.token_limits, schema=model.schema)


def _estimate(call: Call, handler: str, rows: Iterable[Mapping[str, Any]], options: Mapping[str, Any]) -> BatchEstimate:
    def offered(name: str) -> HandlerSpec | None:
        return call.guard.specs[name] if call.guard.offers(name) else None

    def candidate(name: str) -> Candidate:
        if (spec := offered(name)) is None:
            raise UnknownHandler(name[:200])
        return Candidate(name.removeprefix(MODEL), spec.price, spec.model is not None and spec.model.batch_api)

    first, cheap = candidate(handler), next(map(candidate, cheap_handlers(options)), None)
    if not handler.startswith(MODEL):
        raise InvalidInput("handler", f"only a model's cost can be estimated, and {handler} is not one")
    model = call.guard.specs[handler].model or ModelSpec(embeds=False)
    estimator, count = CostEstimator(first, cheap, time.time_ns() // 1000), 0
    shown: list[list[dict[str, Any]]] = []
    for count, row in enumerate(bounded_calls(first_calls(handler, rows, options, offered)), 1):
        try:
            estimator.add(_input_of(row, model, model.system))
        except InvalidInput as error:
            raise error.in_row(count) from error
        if count <= _SHOWN_PROMPTS:
            shown.append(_input_of(row, model, None).messages)
    currency = None if first.price is None else first.price.currency
    return BatchEstimate(count, estimator.input_tokens, estimator.max_output_tokens, currency, estimator.ways(), shown)
