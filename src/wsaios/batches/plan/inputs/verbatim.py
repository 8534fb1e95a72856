"""Apply the option `verbatim` to the input of a batch: decide what a row's own text is.

It is what the row sends of its own. The rest of the prompt may have examples, and the row's other columns may have the
right answers, so a value that occurs only there is not found.
"""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.results.verbatim import single_values, verbatim_parts
from wsaios.batches.rows.reader import RowSelection, entries
from wsaios.definitions.batch_definitions import no_effect
from wsaios.definitions.rendering import stage_columns
from wsaios.definitions.template import is_blank, value_of
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL
from wsaios.tables.files.documents import DocumentTable
from wsaios.tables.formats.header import folded
from wsaios.tables.formats.rows import Row
from wsaios.tables.output.nested import Part
from wsaios.tables.source import InputTable

_INSTRUCTIONS: Final = frozenset({"system", "params", "schema"})
"""The arguments of a model that are not the row's text."""


def plan_verbatim(request: BatchRequest, intake: RowSelection, schema: object) -> tuple[Part, ...]:
    """Return the fields whose values must occur in the row's text. Raises `InvalidInput` if that cannot be checked."""
    if not request.verbatim:
        return ()
    prompts = intake.prompts
    kind = EMBEDDING_MODEL if prompts is None else prompts.kind  # a built-in model may have no `prompts`
    if request.model is not None and not request.then and not kind.writes_text:
        raise no_effect("verbatim", f"{kind.noun} gives no answers to check")
    has_template = prompts is not None and prompts.template is not None
    if request.attach and not request.attach_scans and has_template and not _placeholders(request, intake):
        reason = "the source is only an attachment, so there is no text to look in"
        raise no_effect("verbatim", f"{reason}; put the row's text into the prompt, such as with {{text}}")
    return verbatim_parts(request.verbatim, schema)


def source_texts(request: BatchRequest, table: InputTable, intake: RowSelection, rows: int) -> Iterator[str | None]:
    """Yield the own text of each of the first `rows`, or None for one that has only an attachment.

    Raises:
        InputError: after the last row, if the input has changed since it was checked.
    """
    placeholders = _placeholders(request, intake)
    without_attachments = replace(intake, attachments=None)
    for row in table.verified_rows(rows):
        if request.attach_scans and isinstance(table, DocumentTable):
            yield None if table.is_attached(row.number) else table.document_of(row.number).text
            continue
        text = "\n".join(map(str, single_values(_sent_values(row, placeholders, without_attachments))))
        yield None if request.attach and is_blank(text) else text


def _placeholders(request: BatchRequest, intake: RowSelection) -> list[str]:
    """Return the placeholders of all stages that stand for a row's text, and not for the name of an attachment."""
    template = None if intake.prompts is None else intake.prompts.template
    placeholders = [*(() if template is None else template.columns), *stage_columns(intake.then_prompts.values())]
    return [placeholder for placeholder in placeholders if folded(placeholder) not in map(folded, request.attach)]


def _sent_values(row: Row, placeholders: list[str], intake: RowSelection) -> list[object]:
    shown = row.as_shown().values
    values = [value_of(placeholder, shown) for placeholder in placeholders]
    if intake.prompts is None or intake.prompts.template is None:
        (entry,) = entries([row], intake)
        left_out = () if intake.prompts is None else _INSTRUCTIONS
        values += [value for name, value in entry.arguments.items() if name not in left_out]
    return values
