"""The prompt options of a ``batch run``, and the preview that ``--dry-run`` prints."""

import time
from collections.abc import Container, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from wsaios.config.documents import read_document
from wsaios.config.schema_file import read_schema
from wsaios.inference.serving.cost_estimates import Candidate, CostEstimator, WayEstimate
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.prices import format_price
from wsaios.scheduler.planning.batch_options import stage_prompts
from wsaios.scheduler.planning.model_inputs import model_input, parse_params
from wsaios.scheduler.planning.template import Template
from wsaios.sdk.batch.abbreviation import abbreviated, count_attachments
from wsaios.sdk.batch.input_file import is_text
from wsaios.sdk.batch.rows.prompts import Prompts, RequestLines

_SHOWN_ROWS: Final = 3


class PromptOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The values of ``--prompt``, ``--prompt-file``, ``--system``, ``--param``, ``--schema`` and ``--attach``.

    `schema` is the name of a file, or a checked schema.
    """

    template: str | None = None
    file: str | None = None
    system: str | None = None
    params: tuple[str, ...] = ()
    schema: str | dict[str, Any] | None = None
    attach: tuple[str, ...] = ()

    @property
    def given(self) -> dict[str, str]:
        """The text of each option that is set, by flag."""
        params = " ".join(self.params) if self.params else None
        every = {"--prompt": self.template, "--prompt-file": self.file, "--system": self.system, "--param": params}
        every["--attach"] = " ".join(self.attach) if self.attach else None
        return {flag: str(text) for flag, text in (every | {"--schema": self.schema}).items() if text is not None}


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
    options: PromptOptions, model: ServedModel | None, folder: Path, *, mapped: bool, lines: RequestLines | None = None
) -> Prompts | None:
    """Return how rows become arguments for `model`, which is None for a built-in one; None to pass them unchanged.

    Raises:
        InvalidInput: names the option that is invalid or does not apply to this model.
    """
    for flag, text in options.given.items():
        if not is_text(text):
            raise InvalidInput(flag, "is not valid UTF-8")
    template = _template(options, folder)
    if template is not None and mapped:
        raise InvalidInput("--map", "cannot be combined with a template, whose placeholders name the columns")
    embeds = model is None or model.embeds
    for flag, what in (("--system", "system text"), ("--schema", "schema"), ("--attach", "attachments")):
        if embeds and flag in options.given:
            raise InvalidInput(flag, f"an embedding model takes no {what}")
    if model is None:
        if lines is not None:
            raise InvalidInput("--model", "the built-in model cannot answer a file in the OpenAI Batch format")
        if options.params:
            raise InvalidInput("--param", "the built-in model takes no parameters")
        return None if template is None else Prompts(embeds=True, template=template)
    shared = _shared(options, folder)
    _check_backend(model, options, shared.get("params", {}))
    # OpenAI rejects a request with both names, so a row's limit takes the name that the model's default has.
    limit = "max_completion_tokens" if "max_completion_tokens" in model.config.params else "max_tokens"
    return Prompts(embeds, template, shared, lines, limit)


def _check_backend(model: ServedModel, options: PromptOptions, params: dict[str, Any]) -> None:
    """Refuse the options that this model's backend would refuse for every row."""
    if options.attach and model.backend.text_only:
        raise InvalidInput("--attach", "a local Hugging Face model reads only text; use a model on a server")
    model.backend.check_params("--param", params)


def then_prompts_of(texts: Sequence[str], stages: Sequence[str]) -> dict[str, str]:
    """Return the templates of ``--then-prompt`` by handler. Raises `InvalidInput` if they do not fit the `stages`."""
    for text in filter(None, texts):
        if not is_text(text):
            raise InvalidInput("--then-prompt", "is not valid UTF-8")
        Template.parse(text, "--then-prompt")
    return stage_prompts("--then-prompt", texts, stages)


def preview(
    rows: Iterable[Mapping[str, object]],
    model: ServedModel | None,
    reused: Container[int] = (),
    cheap: ServedModel | None = None,
) -> Preview:
    """Render every row's arguments for `model` (None for a built-in one), without calling it or the `cheap` model.

    `reused` has the 0-based numbers of the rows that would make no call.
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


def _candidate(model: ServedModel | None) -> Candidate:
    if model is None:
        return Candidate("the built-in model", None, batch_api=False)
    return Candidate(model.name, model.price, batch_api=model.backend.batch_api)


def _shared(options: PromptOptions, folder: Path) -> dict[str, Any]:
    shared: dict[str, Any] = {} if options.system is None else {"system": options.system}
    if options.params:
        shared["params"] = parse_params(options.params)
    if options.schema is not None:
        shared["schema"] = read_schema(options.schema, folder) if isinstance(options.schema, str) else options.schema
    return shared


def _template(options: PromptOptions, folder: Path) -> Template | None:
    constant = bool(options.attach)  # the rows then differ in their attachments
    if options.file is None:
        return (
            None if options.template is None else Template.parse(options.template, "--prompt", allow_constant=constant)
        )
    if options.template is not None:
        raise InvalidInput("--prompt-file", "give either --prompt or --prompt-file")
    try:
        text = read_document(folder / options.file, options.file)
    except OSError as error:
        raise InputError(options.file, "", f"cannot be read: {error.strerror or error}") from None
    # Editors end a file with a line break that is not meant as part of the prompt.
    return Template.parse(text.removesuffix("\n"), "--prompt-file", allow_constant=constant)
