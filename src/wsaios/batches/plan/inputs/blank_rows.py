"""Find the rows whose prompts have no text, and either leave them out or say how many are sent."""

from collections import Counter
from collections.abc import Callable, Container, Sequence
from itertools import islice
from typing import Final

from msgspec.structs import replace

from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.rows.prompts import Prompts
from wsaios.batches.rows.reader import RowSelection, check
from wsaios.definitions.batch_definitions import no_effect
from wsaios.definitions.template import decoded, is_blank, value_of
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL
from wsaios.kernel.reports.views import BLANK_PROMPT, amount
from wsaios.tables.blank_rows import BlankRows
from wsaios.tables.formats.extra_rows import BLANK, skip_option
from wsaios.tables.formats.header import wanted_names
from wsaios.tables.formats.mapping import ColumnMapping
from wsaios.tables.formats.rows import Row
from wsaios.tables.progress import ReadingProgress
from wsaios.tables.source import InputTable

_OFTEN: Final = 0.1
"""A placeholder gets a note if it is empty in this share of the rows that are sent."""


def skip_blank_rows(
    request: BatchRequest, table: InputTable, intake: RowSelection, progress: ReadingProgress, further: Container[int]
) -> None:
    """Leave the blank rows out of the table if the option `skip` says so, together with the `further` ones.

    `limit` also counts the blank rows, so that adding the option brings no other rows into the batch.

    Raises:
        InvalidInput: the rows have no prompts, or the column in ``blank:COLUMN`` is not a placeholder.
        InputError: all rows are blank, or the id of one cannot be used.
    """
    if BLANK not in table.options.skipped:
        return
    if request.model is None:
        raise no_effect("skip", f"blank applies only to a model's prompts, and {request.callee} is not a model")
    prompts = intake.prompts or Prompts(EMBEDDING_MODEL)  # a built-in model may get its rows unchanged
    if prompts.lines is not None:
        raise no_effect("skip", "blank does not apply to a file in the OpenAI Batch format, which has whole requests")
    placeholders = [] if prompts.template is None else list(dict.fromkeys(prompts.template.columns))
    column = deciding_placeholder(table.options.blank_column, placeholders)
    empty_counts = Counter[str]()

    def is_skipped(row: Row) -> bool:
        if row.number in further:
            return True
        if column:
            return bool(empty_placeholders(row, [column], intake))
        if _is_blank(row, prompts, intake, request.attach):
            return True
        if len(placeholders) > 1:
            empty_counts.update(empty_placeholders(row, placeholders, intake))
        return False

    sent_rows = leave_out_rows(table, intake, progress, is_skipped, column)
    note_often_empty(table, empty_counts, sent_rows)


def leave_out_rows(
    table: InputTable, intake: RowSelection, progress: ReadingProgress, is_skipped: Callable[[Row], bool], column: str
) -> int:
    """Leave the blank rows out of the table with a note, and return how many rows remain.

    `column` is the placeholder that alone makes a row blank, if there is one.

    Raises:
        InputError: all rows are blank, or the id of one cannot be used.
    """
    has_text = bytearray()
    first_place = ""
    for row in islice(table.reported_rows(progress), intake.limit):
        is_kept = not is_skipped(row)
        has_text.append(is_kept)
        if not is_kept and not first_place:
            first_place = row.place
    if blank := BlankRows(bytes(has_text), intake.limit):
        _require_other_rows(blank, column, intake)
        _check_ids(table, intake)
        table.blank = blank
        lack = f"no text in {column!r}" if column else "no text for the prompt"
        table.findings.add(BLANK_PROMPT, f"skipped {amount(len(blank), 'row')} ({lack}), first in {first_place}")
    return blank.count_others()


def note_sent_blank_rows(table: InputTable) -> None:
    """Note how many blank rows the batch sends, once all its rows have been checked."""
    findings = table.findings
    if not findings.first_blank:
        return
    count = sum(warning == BLANK_PROMPT for warning in findings.prompt_warnings.values())
    if count == 1:
        problem = f"a row has no text for its prompt, first in {findings.first_blank}; it is sent anyway"
    else:
        problem = f"{count:,} rows have no text for their prompts, first in {findings.first_blank}"
        problem += "; they are sent and counted anyway"
    findings.add(BLANK_PROMPT, f"{problem}; to leave such rows out, add " + skip_option(*table.options.skipped, BLANK))


def deciding_placeholder(column: str, placeholders: Sequence[str]) -> str:
    """Return the column of ``blank:COLUMN`` as the prompt spells it; empty if there is none."""
    if not column or column in placeholders:
        return column
    if spellings := wanted_names(placeholders, [column]):
        return next(iter(spellings))
    reason = f"{column!r:.200} is not a placeholder of the prompt, which has {listed(placeholders)}"
    if not placeholders:
        reason += "; use " + skip_option(BLANK)
    elif "," in column:
        reason += "; put other values first, as in headers,blank:comment"
    raise InvalidInput(option("skip"), reason)


def note_often_empty(table: InputTable, empty_counts: Counter[str], sent_rows: int) -> None:
    """Note each placeholder that is empty in many of the rows that are sent, and how to leave those out."""
    other_kinds = [kind for kind in table.options.skipped if kind != BLANK]
    for name, count in empty_counts.items():
        if count >= _OFTEN * sent_rows:
            problem = f"{name!r} is empty in {count:,} of the {amount(sent_rows, 'row')} to be sent"
            remedy = skip_option(*other_kinds, f"{BLANK}:{name}")
            table.findings.add(f"empty placeholder {name}", f"{problem}; to leave such rows out, use " + remedy)


def _require_other_rows(blank: BlankRows, column: str, intake: RowSelection) -> None:
    if blank.others:
        return
    if column:
        reason = f"no row has text in {column!r}, so " + skip_option(f"{BLANK}:{column}")
    else:
        reason = "no row has text for its prompt, so " + skip_option(BLANK)
    reason += " leaves nothing to ask about; check that the prompt names the right column"
    if len(blank) == intake.limit:
        reason += ", or raise " + option("limit")
    raise InputError(intake.source, "", reason)


def empty_placeholders(row: Row, placeholders: Sequence[str], intake: RowSelection) -> list[str]:
    """Return the placeholders that a row has no text for. An invalid or partly read row is left to the check."""
    if row.failure or row.is_partial:
        return []
    try:
        values = intake.mapping.apply(row, source=intake.source)
        return [name for name in placeholders if is_blank(value_of(name, values))]
    except (InputError, InvalidInput):
        return []


def _is_blank(row: Row, prompts: Prompts, intake: RowSelection, attached_columns: tuple[str, ...]) -> bool:
    """Return whether a row has nothing to ask about. One that is invalid or not wholly read is left to the check."""
    if row.failure or row.is_partial:
        return False
    if not all(column in row.values and is_blank(decoded(row.values[column])) for column in attached_columns):
        return False
    try:
        mapped = replace(row, values=intake.mapping.apply(row, source=intake.source))
        return prompts.lacks_text(mapped, intake.source)
    except (InputError, InvalidInput):
        return False


def _check_ids(table: InputTable, intake: RowSelection) -> None:
    """Check the ids of all rows, because the results may keep the blank ones."""
    if (column := intake.id_column) is not None:
        only_ids = ColumnMapping(((column, column),))
        check(table.rows, RowSelection(intake.source, intake.kind, only_ids, column, intake.limit))
