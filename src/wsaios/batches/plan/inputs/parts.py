"""Apply the option `split` to the input of a batch."""

import sys
from collections.abc import Callable, Iterable, Mapping
from itertools import islice
from typing import Final

from msgspec.structs import replace

from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.rows.reader import RowSelection, check
from wsaios.batches.rows.splitter import Splitter
from wsaios.batches.rows.stored_parts import StoredSplit
from wsaios.definitions.batch_definitions import no_effect
from wsaios.definitions.schema_types import label_lists
from wsaios.inference.serving.registry import Models
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.tables.formats.rows import Row
from wsaios.tables.source import InputTable

_UNJOINABLE_PARAMS: Final = ("logprobs", "top_logprobs", "tools", "functions")


def with_splitter(
    request: BatchRequest, intake: RowSelection, models: Models, schema: object
) -> tuple[RowSelection, Splitter | None]:
    """Return the selection for whole rows, and what cuts them. Raises `InvalidInput` if the option cannot apply."""
    if request.split is None:
        return intake, None
    if intake.prompts is None or intake.prompts.template is None:
        raise no_effect(
            "split", "needs a prompt template whose value it can split, such as " + option("prompt", "{text}")
        )
    model = models.served.get(request.model or "")
    params = {**({} if model is None else model.config.params), **(request.params or {})}
    for name in _UNJOINABLE_PARAMS:
        if params.get(name):
            raise InvalidInput(option("split"), f"cannot join answers with the parameter {name}", code="conflict")
    if schema is None and params.get("response_format") not in (None, {"type": "text"}):
        reason = "joins JSON only by a schema; in place of response_format, give " + option("schema")
        raise InvalidInput(option("split"), reason, code="conflict")
    if request.conflicts is not None and not _may_be_one_value(schema):
        raise no_effect("conflicts", "applies only if the whole answer is one label or value")
    splitter = Splitter(request.split, intake.prompts.template, intake, request.split_at)
    # The limit on the size of a request applies to each part, and not to the whole row.
    return replace(intake, model_bytes=sys.maxsize), splitter


def _may_be_one_value(schema: object) -> bool:
    return isinstance(schema, Mapping) and schema.get("type") not in ("object", "array", "boolean")


def check_parts(
    request: BatchRequest, splitter: Splitter, table: InputTable, rows: int, schema: object, note: Callable[[str], None]
) -> StoredSplit:
    """Check that the first `rows` can be sent in parts, and return what the batch records. Raises `InputError`."""
    prompts = splitter.selection.prompts
    gives_passages = prompts is not None and prompts.gives_vectors
    cut_columns = set(map(splitter.long_placeholder, islice(table.rows(), rows)))
    if rows:
        check(lambda: splitter.parts(table.rows()), splitter.part_selection)
    if splitter.split_at and (warning := _missing_break_warning(splitter, islice(table.rows(), rows))):
        note("warning: " + warning)
    return StoredSplit(
        rows,
        sorted(filter(None, cut_columns)),
        gives_passages,
        schema is not None,
        label_lists(schema),
        keeps_first=request.conflicts == "first",
    )


def _missing_break_warning(splitter: Splitter, rows: Iterable[Row]) -> str | None:
    """Return a warning if texts that must be cut do not contain `split_at`."""
    long_texts = 0
    places = []
    for row in filter(splitter.long_placeholder, rows):
        long_texts += 1
        if not splitter.finds_break(row):
            places.append(row.place)
    if not places:
        return None
    own_break = "the break of " + option("split_at", splitter.split_at)
    if len(places) == long_texts:
        advice = "check its spelling and its quotes"
        return "no long text contains " + own_break + f", so they are split as if you hadn't set it; {advice}"
    where = f"{len(places):,} of {long_texts:,} long texts, first in {places[0]}"
    return own_break + f" is missing from {where}; those texts are split as if you hadn't set it"
