"""How a batch's rows become prompts, and the preview of a dry run."""

import time
from collections.abc import Container, Iterable, Mapping
from typing import Any, Final

import msgspec

from wsaios.inference.serving.cost_estimates import Candidate, CostEstimator, WayEstimate
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.batch_definition import label_schema
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.prices import format_price
from wsaios.scheduler.planning.batch_definitions import no_effect
from wsaios.scheduler.planning.batch_options import BatchOptions
from wsaios.scheduler.planning.labels import check_labels
from wsaios.scheduler.planning.model_inputs import model_input
from wsaios.scheduler.planning.template import Template
from wsaios.sdk.batch.abbreviation import abbreviated, count_attachments
from wsaios.sdk.batch.rows.prompts import Prompts, RequestLines

_SHOWN_ROWS: Final = 3


class Preview(msgspec.Struct, frozen=True):
    """What a batch would send to its model.

    Attributes:
        first: The `messages` and `params` of the first rows.
        estimated_input_tokens: An estimate from the number of characters in all rows.
        max_output_tokens: The sum of the rows' token limits; None if there is no limit.
        estimated_input_cost, max_output_cost: What those tokens cost; None without a price, or without a limit.
        price: That price, and where it came from.
        reused: The rows that the ledger has answers for. The tokens and costs leave them out.
        attachments: The number of images and documents, whose tokens and cost the estimates leave out.
        ways: The cost of running the batch online, as a provider's batch, and with its cheap model.
    """

    rows: int
    first: list[dict[str, Any]]
    estimated_input_tokens: int
    max_output_tokens: int | None
    estimated_input_cost: float | None = None
    max_output_cost: float | None = None
    price: str | None = None
    reused: int = 0
    attachments: int = 0
    ways: list[WayEstimate] = []


def prompts_of(
    options: BatchOptions,
    model: ServedModel | None,
    *,
    attaches: bool = False,
    mapped: bool = False,
    lines: RequestLines | None = None,
) -> Prompts | None:
    """Return how rows become arguments for `model`, which is None for a built-in one; None to pass them unchanged.

    `options` have been validated. `attaches` says that rows have attachments, and `mapped` that columns are mapped.

    Raises:
        InvalidInput: names the option that is invalid or does not apply to this model.
    """
    # Rows with attachments differ even if their text does not.
    template = (
        None if options.prompt is None else Template.parse(options.prompt, option("prompt"), allow_constant=attaches)
    )
    if template is not None and mapped:
        reason = "cannot be combined with a template, whose placeholders name the columns"
        raise InvalidInput(option("mapping"), reason, code="conflict")
    labels = None if options.labels is None else check_labels(option("labels"), options.labels)
    schema = options.schema if labels is None else label_schema(labels)
    given = (("system", options.system), ("params", options.params or None), ("schema", schema))
    shared: dict[str, Any] = {name: value for name, value in given if value is not None}
    embeds = model is None or model.embeds
    for name, what in (
        ("system", "system text"),
        ("labels", "labels"),
        ("schema", "schema"),
        ("attach", "attachments"),
    ):
        if embeds and (attaches if name == "attach" else getattr(options, name) is not None):
            raise no_effect(name, f"an embedding model takes no {what}")
    if model is None:
        if lines is not None:
            raise InvalidInput(option("model"), "the built-in model cannot answer a file in the OpenAI Batch format")
        if options.params:
            raise no_effect("params", "the built-in model takes no parameters")
        return None if template is None else Prompts(embeds=True, template=template)
    if attaches and model.backend.text_only:
        raise no_effect("attach", "a local Hugging Face model reads only text; use a model on a server")
    model.backend.check_params(option("params"), shared.get("params", {}))
    # OpenAI rejects a request with both names, so a row's limit takes the name that the model's default has.
    limit = "max_completion_tokens" if "max_completion_tokens" in model.config.params else "max_tokens"
    return Prompts(embeds, template, shared, lines, limit)


def preview(
    rows: Iterable[Mapping[str, object]],
    model: ServedModel | None,
    reused: Container[int] = (),
    cheap: ServedModel | str | None = None,
) -> Preview:
    """Render every row's arguments for `model` (None for a built-in one), without calling it or the `cheap` model.

    `reused` has the 0-based numbers of the rows that would make no call. A built-in `cheap` model is a name.
    """
    first: list[dict[str, Any]] = []
    count = skipped = attached = 0
    price, now_us = None if model is None else model.price, time.time_ns() // 1000
    estimator = CostEstimator(_candidate(model), None if cheap is None else _candidate(cheap), now_us)
    for row in rows:
        given = model_input(row, embeds=True, system=None, params={}) if model is None else model.input_of(row)
        count += 1
        if count <= _SHOWN_ROWS:
            first.append(abbreviated({"messages": given.messages, "params": given.params}))
        if count - 1 in reused:
            skipped += 1
            continue
        attached += count_attachments(given.messages)
        estimator.add(given)
    ways, described = estimator.ways(), None if price is None else format_price(price, now_us)
    tokens, costs = (estimator.input_tokens, estimator.max_output_tokens), (ways[0].input_cost, ways[0].max_output_cost)
    return Preview(count, first, *tokens, *costs, described, skipped, attached, ways)


def _candidate(model: ServedModel | str | None) -> Candidate:
    if model is None or isinstance(model, str):
        return Candidate(model or "the built-in model", None, batch_api=False)
    return Candidate(model.name, model.price, batch_api=model.backend.batch_api)
