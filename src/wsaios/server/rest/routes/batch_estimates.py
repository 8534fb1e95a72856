"""Estimate the cost of a batch without submitting it."""

import time
from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from wsaios.inference.formats.requests import is_request, request_input
from wsaios.inference.serving.cost_estimates import Candidate, CostEstimator, WayEstimate
from wsaios.kernel.errors import InvalidInput, UnknownHandler
from wsaios.kernel.task import MODEL, HandlerSpec, ModelSpec
from wsaios.scheduler.planning.cascade_options import cheap_handlers
from wsaios.scheduler.planning.model_inputs import model_input
from wsaios.scheduler.planning.row_checks import first_calls
from wsaios.server.access.identity import Role
from wsaios.server.rest import bodies
from wsaios.server.rest.routes.batch_uploads import UPLOAD_FORM, NewBatch, bounded_calls, in_thread, uploaded
from wsaios.server.rest.routing import Call, Routes

routes: Final = Routes("batches")


class BatchEstimate(msgspec.Struct):
    """What the first model of a batch would use, estimated from the number of characters.

    `max_output_tokens` is null unless the batch limits every answer. `ways` has the cost of running it online, as a
    provider's batch and with its cheap model, in `currency` if that is known. Attachments, later stages and answers
    that could be reused are not taken into account.
    """

    rows: int
    input_tokens: int
    max_output_tokens: int | None
    currency: str | None
    ways: list[WayEstimate]


@routes.add("POST", "/batches/estimate", Role.SUBMITTER, body_bytes=bodies.LARGE_BODY_BYTES)
async def estimate_batch(call: Call, body: NewBatch) -> BatchEstimate:
    """Estimate the cost of a model's batch in each way of running it. Nothing is submitted."""
    options = body.given("handler", "rows", "name", "keep")
    return await in_thread(call, _estimate, call, body.handler, body.rows, options)


@routes.add("POST", "/batches/estimate/upload", Role.SUBMITTER, consumes={"multipart/form-data": UPLOAD_FORM})
async def estimate_upload(call: Call) -> BatchEstimate:
    """Estimate the cost of a file's rows, from the same form as for an upload. Nothing is submitted."""
    async with uploaded(call) as (handler, _, options, rows):
        return await in_thread(call, _estimate, call, handler, rows.stored(), options)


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
    for count, row in enumerate(bounded_calls(first_calls(handler, rows, options, offered)), 1):
        try:
            if is_request(row):
                estimator.add(request_input(row, system=model.system, params={}))
            else:
                estimator.add(
                    model_input(row, embeds=model.embeds, system=model.system, params={}, schema=model.schema)
                )
        except InvalidInput as error:
            raise InvalidInput(f"row {count}, {error.field}", error.reason) from error
    currency = None if first.price is None else first.price.currency
    return BatchEstimate(count, estimator.input_tokens, estimator.max_output_tokens, currency, estimator.ways())
