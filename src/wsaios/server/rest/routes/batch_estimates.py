"""Preview a file, and estimate the cost of a batch without submitting it."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from wsaios.definitions.cascade_options import cheap_handlers
from wsaios.definitions.row_checks import first_calls
from wsaios.inference.serving.cost_estimates import WayEstimate
from wsaios.kernel.errors import InvalidInput, UnknownHandler
from wsaios.kernel.tasks.task import MODEL, HandlerSpec
from wsaios.scheduler.requests import AnsweredRequests
from wsaios.scheduler.service.reuse.forecast import PART_ROWS, NumberedRequest, numbered_requests
from wsaios.server.access.identity import Role
from wsaios.server.rest import bodies
from wsaios.server.rest.batch_models import FilePreview
from wsaios.server.rest.routes.batch_uploads import (
    UPLOAD_FORM,
    NewBatch,
    in_thread,
    upload_form,
    uploaded,
    warnings_about,
)
from wsaios.server.rest.routing import Call, Routes
from wsaios.server.rest.row_work import bounded_calls
from wsaios.tables.options import TableOptions

routes: Final = Routes("batches")
_FILE_FIELDS: Final = ("file", "prompt", "map", "id", "attach", *TableOptions.__struct_fields__)
_FILE_FORM: Final[dict[str, Any]] = UPLOAD_FORM | {
    "required": ["file"],
    "properties": {name: UPLOAD_FORM["properties"][name] for name in _FILE_FIELDS},
}


class BatchEstimate(msgspec.Struct):
    """What the first model of a batch would use, estimated from the number of characters.

    `max_output_tokens` is null unless the batch or the model limits every answer. `ways` has the cost online, as a
    provider's batch and with its cheap model, in `currency` if that is known. They leave out attachments, later stages
    and the `reused` rows, which with the option `reuse` take an earlier answer. `first` has the messages of the first
    three rows, without the system text that the operator has configured for the model. For a file, `notes` say how it
    would be used, and `preview` has the first rows that the batch would have.
    """

    rows: int
    input_tokens: int
    max_output_tokens: int | None
    currency: str | None
    ways: list[WayEstimate]
    first: list[list[dict[str, Any]]] = []
    notes: list[str] = []
    reused: int = 0
    preview: FilePreview | None = None


@routes.add("POST", "/batches/preview/upload", Role.SUBMITTER, consumes={"multipart/form-data": _FILE_FORM})
async def preview_upload(call: Call) -> FilePreview:
    """Show the columns and the first rows of a file, and the reader's notes. Nothing is submitted.

    As in a run, the columns that `prompt`, `map`, `id` and `attach` name decide which sheet and header are read.
    """
    async with upload_form(call, _FILE_FORM) as (form, _):
        return await in_thread(call, call.gateway.preview_file, form)


@routes.add("POST", "/batches/estimate", Role.SUBMITTER, body_bytes=bodies.LARGE_BODY_BYTES)
async def estimate_batch(call: Call, body: NewBatch) -> BatchEstimate:
    """Estimate the cost of a model's batch in each way of running it. Nothing is submitted."""
    options = body.given("handler", "rows", "name", "keep")
    return await _estimate(call, body.handler, lambda: body.rows, options)


@routes.add("POST", "/batches/estimate/upload", Role.SUBMITTER, consumes={"multipart/form-data": UPLOAD_FORM})
async def estimate_upload(call: Call) -> BatchEstimate:
    """Estimate the cost of a file's rows, from the same form as for an upload. Nothing is submitted."""
    async with uploaded(call) as (form, given, options, rows):
        estimate = await _estimate(call, form.handler, rows.stored, options)
        notes = [*rows.notes, *warnings_about(given)]
        return msgspec.structs.replace(estimate, notes=notes, preview=await in_thread(call, rows.preview))


async def _estimate(
    call: Call, handler: str, rows: Callable[[], Iterable[Mapping[str, Any]]], options: Mapping[str, Any]
) -> BatchEstimate:
    def offered(name: str) -> HandlerSpec | None:
        return call.guard.specs[name] if call.guard.offers(name) else None

    def calls() -> Iterator[Mapping[str, Any]]:
        return bounded_calls(first_calls(handler, rows(), options, offered))

    cheap = next(iter(cheap_handlers(options)), None)
    for name in filter(None, (handler, cheap)):
        if offered(name) is None:
            raise UnknownHandler(name[:200])
    if not handler.startswith(MODEL):
        raise InvalidInput("handler", f"only a model's cost can be estimated, and {handler} is not one")
    reused = set[int]()
    if options.get("reuse"):
        parts: list[list[NumberedRequest]] = await in_thread(call, list, numbered_requests(calls()))
        for at, part in enumerate(parts):
            request = AnsweredRequests(
                handler, part, bool(options.get("provider_batch")), "", options.get("tenant") or ""
            )
            reused.update(at * PART_ROWS + row_in_part for row_in_part in await call.guard.ask(request))
    estimate = await in_thread(call, call.gateway.estimate, handler, calls(), reused, cheap)
    price = call.guard.specs[handler].price
    first = [request_body["messages"] for request_body in estimate.first]
    tokens = (estimate.estimated_input_tokens, estimate.max_output_tokens)
    currency = None if price is None else price.currency
    return BatchEstimate(estimate.rows, *tokens, currency, estimate.ways, first, reused=estimate.reused)
