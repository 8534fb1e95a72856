"""Turn checked rows into the options and the rows to submit, so that what all rows share is stored only once."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final

import msgspec

from wsaios.batches.rows.prompts import Prompts
from wsaios.batches.rows.reader import RowSelection, entries
from wsaios.batches.rows.stored_parts import SPLIT
from wsaios.definitions.batch_definitions import templates_in_order
from wsaios.definitions.batch_options import asking_except
from wsaios.definitions.labels import is_multi_label
from wsaios.definitions.rendering import ARGUMENTS, row_with_arguments, unreadable_row
from wsaios.definitions.template import Template, template_of
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.tasks.task import MAX_PAYLOAD_BYTES
from wsaios.tables.formats.rows import Row

_encode: Final = msgspec.json.Encoder().encode
_DEFAULT: Final = BatchDefinition()


def definition_options(selection: RowSelection, stages: Sequence[str] = ()) -> dict[str, Any]:
    """Return the options of `submit_many` that say what the rows ask. `stages` are the handlers after the first."""
    options: dict[str, Any] = {} if selection.id_column is None else {"id_column": selection.id_column}
    if (prompts := selection.prompts) is not None and prompts.lines is None:
        options |= _asking_options(prompts)
        if selection.attachments is not None:
            options.pop("prompt", None)
            options["store_columns"] = True  # each row has its own messages, which no template can give
    if selection.then_prompts:
        options["then_prompt"] = templates_in_order(selection.then_prompts, stages)
    return options


def _asking_options(prompts: Prompts) -> dict[str, Any]:
    """Return the options that `prompts` was made from, apart from the examples, which it has only encoded."""
    values = {name: getattr(prompts.request_options, name) for name in asking_except("examples")}
    options = {name: value for name, value in values.items() if value != getattr(_DEFAULT, name)}
    if "schema" in options and prompts.labels is not None:  # a schema that stands for labels
        if is_multi_label(options.pop("schema")):
            options["multi_label"] = True
        options["labels"] = prompts.labels
    return options


def stored_rows(rows: Iterable[Row], selection: RowSelection) -> Iterator[Mapping[str, Any]]:
    """Yield the rows to submit with `definition_options`: all columns, and how the arguments follow from them.

    `rows` have passed `check`. One that is too large for a task keeps only its id and what later stages need.
    """
    if _stored_template(selection) is None or selection.kind in {"xlsx", "documents"}:
        yield from _from_entries(rows, selection)
        return
    # The scheduler fills the template from the columns, so an ordinary row needs no arguments here.
    for row in islice(rows, selection.limit):
        if row.failure or row.is_partial or row.shown or ARGUMENTS in row.values or storable(row.values) is None:
            yield from _from_entries([row], selection)
        else:
            yield row.values


def _stored_template(selection: RowSelection) -> Template | None:
    """Return the template that the batch's definition has, if it has one."""
    prompts = selection.prompts
    return None if prompts is None or selection.attachments is not None else prompts.template


def _from_entries(rows: Iterable[Row], selection: RowSelection) -> Iterator[Mapping[str, Any]]:
    """Read each row's own arguments, and store them beside its columns unless the template gives them."""
    template = _stored_template(selection)
    needed = {
        selection.id_column,
        SPLIT,
        *(name for text in selection.then_prompts.values() for name in template_of(text).wanted),
    }
    for entry in entries(rows, selection, only_own=True):
        columns = entry.columns
        if entry.failure:
            least = {name: value for name, value in columns.items() if name in {selection.id_column, SPLIT}}
            yield storable(unreadable_row(columns, entry.failure)) or unreadable_row(least, entry.failure)
            continue
        own = entry.own
        # A spreadsheet's numbers enter a prompt as Python writes them, which can differ from JSON.
        renders = (
            template is not None
            and not entry.is_shown
            and (selection.kind != "xlsx" or template.render(columns) in own.values())
        )
        row = columns if renders and ARGUMENTS not in columns else row_with_arguments(columns, own)
        stored = storable({**row, **entry.marks} if entry.marks else row)
        if stored is None:
            least = {name: value for name, value in columns.items() if name in needed}
            stored = row_with_arguments(least | entry.marks, own)
        yield stored


def storable(row: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return the row if it is JSON and small enough for a task, and otherwise None."""
    try:
        size_bytes = len(_encode(row))
    except TypeError, ValueError, RecursionError:
        return None
    return row if size_bytes <= MAX_PAYLOAD_BYTES else None
