"""Apply the options `sample`, `expect` and `expect_file` to the input of a batch.

With `limit`, the sample is drawn from the first rows. A full run with a cheap model reuses the main model's answers for
the sampled rows, so grading the cheap model takes expected answers for other rows.
"""

from array import array
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice

from msgspec.structs import replace

from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.rows.reader import RowSelection, entries, wanted_columns
from wsaios.batches.rows.splitter import Splitter
from wsaios.batches.trial.answers_file import AnswersFile, InputIds, reading_hint
from wsaios.batches.trial.expected import Expected, Note, check_unused, read_expected
from wsaios.batches.trial.grading import Grader
from wsaios.batches.trial.report import input_text
from wsaios.batches.trial.trial import Trial, draw
from wsaios.batches.trial.values import has_answer
from wsaios.definitions.batch_definitions import no_effect
from wsaios.definitions.examples import Example, encode_examples, examples_instruction, prompt_key
from wsaios.definitions.json_schema import instruction_for, schema_fields
from wsaios.definitions.model_inputs import estimate_text_tokens
from wsaios.definitions.schema_types import type_of
from wsaios.kernel.codec.text import closest_column_hint, listed
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.message import option
from wsaios.tables.files.documents import DocumentTable
from wsaios.tables.formats.rows import Row
from wsaios.tables.output.nested import WHOLE_ANSWER, parts_of
from wsaios.tables.progress import UNREPORTED, ReadingProgress
from wsaios.tables.source import InputTable, Source


def plan_trial(
    request: BatchRequest,
    file: Source,
    table: InputTable,
    intake: RowSelection,
    schema: object,
    note: Note,
    numbers: list[int] | None = None,
    *,
    progress: ReadingProgress = UNREPORTED,
    splitter: Splitter | None = None,
) -> Trial | None:
    """Return the trial, and restrict `table` to its sample. `schema` is that of the results. None without a trial.

    The sample has the rows with these `numbers`, if they are given.

    Raises:
        InvalidInput, InputError: the expected answers cannot be used.
    """
    if not request.grades and request.sample is None:
        return None
    prompts = intake.prompts
    if request.grades and request.model is not None and not request.then and (prompts is None or prompts.gives_vectors):
        reason = "an embedding model gives no answers to compare without " + option("labels")
        raise no_effect("expect" if request.expect else "expect_file", reason)
    # The length of an attachment is not known without opening it, nor that of a scan without recognising it.
    has_scans = isinstance(table, DocumentTable) and bool(table.texts.pending)
    lengths = array("L")
    parts = array("L")
    if request.sample is not None and not (request.attach or has_scans):
        for of_row in _prompt_lengths(request, table, intake, progress, splitter):
            lengths.append(sum(of_row))
            if splitter is not None:
                parts.append(len(of_row))
    if request.expect_file is not None:
        trial = _with_joined_answers(request.expect_file, request, file, table, intake, schema, note)
    elif request.expect:
        trial = _with_own_answers(request, file, table, intake, schema, note, progress)
    else:
        trial = Trial(len(lengths) or sum(1 for _ in islice(table.reported_rows(progress), request.limit)))
    if table.blank is not None:
        trial = replace(trial, rows=len(table.blank.others), with_text=table.blank.others)
    if request.examples is not None and request.grades:
        trial = replace(trial, example_rows=_example_rows(request.examples, table, intake, trial.graded_rows))
    table.only = numbers or draw(trial.input_numbers, request.sample, trial.graded_rows)
    return replace(trial, numbers=table.only, lengths=lengths, parts=parts)


def _example_rows(examples: list[Example], table: InputTable, intake: RowSelection, graded: set[int]) -> frozenset[int]:
    """Return the numbers of the `graded` rows whose prompt is among the examples."""
    known = {prompt_key(prompt) for prompt, _ in examples}
    numbers = set()
    for row in islice(table.rows(), intake.limit):
        if row.number in graded and not row.failure:
            with suppress(InputError):  # only a row of the sample has to be valid
                arguments = next(entries([row], intake)).arguments
                if prompt_key(arguments.get("text") or arguments.get("prompt") or "") in known:
                    numbers.add(row.number)
    return frozenset(numbers)


def _with_own_answers(
    request: BatchRequest,
    file: Source,
    table: InputTable,
    intake: RowSelection,
    schema: object,
    note: Note,
    progress: ReadingProgress,
) -> Trial:
    """Read the right answers from the input's own columns."""
    used = _sent_columns(request, intake)
    rows = 0
    expected = {}
    for column in request.expect:
        check_unused(column, used)
        grader = Grader.of(column, schema, decimal_comma=table.decimal_comma, from_fields=request.results_have_fields)
        cells = islice(progress.counted(file.rows_with(column, table.with_blank_rows())), request.limit)
        rows, expected[column] = read_expected(_with_text(cells, table), column, grader, table, note)
    return Trial(rows, expected=expected, is_in_rows=file.is_whole)


def _with_text(rows: Iterable[Row], table: InputTable) -> Iterator[Row]:
    """Yield the rows that the table does not skip as blank. Only they are graded."""
    return (row for row in rows if table.blank is None or row.number not in table.blank)


def _sent_columns(request: BatchRequest, intake: RowSelection) -> list[str]:
    """Return the input's columns that a prompt or a handler gets."""
    prompts = intake.prompts
    later = intake.then_prompts.values()
    sent = [*wanted_columns(intake.mapping, None, intake.required, intake.accepted, prompts, later), *request.attach]
    if prompts is not None and prompts.template is None and not intake.mapping.pairs:
        sent += prompts.mappable_names  # these are sent by their names
    return sent


def _with_joined_answers(
    name: str, request: BatchRequest, file: Source, table: InputTable, intake: RowSelection, schema: object, note: Note
) -> Trial:
    """Read the right answers from another table: its columns in `expect`, or else all that are named like fields."""
    fields = [part.name for part in parts_of(type_of(schema), schema_fields(schema))]
    answers = AnswersFile(name, request.id_column, request.expect or fields, note)
    columns = _graded_columns(answers, request, fields)
    ids = InputIds(file, table.with_blank_rows(), request.id_column, request.limit)
    rows = list(_with_text(answers.joined(ids, columns, note), table))
    if not rows:
        raise InputError(answers.name, "", "it has answers only for blank rows, which are skipped")
    if not request.expect:
        # A table that is still being filled in has empty columns.
        columns = [column for column in columns if any(has_answer(row.values[column]) for row in rows)] or columns
        if unused := [column for column in answers.columns if column not in columns]:
            problem = f"{answers.name}: not graded, because they are empty or name no field: {listed(unused)}"
            without_column = [field for field in dict.fromkeys(fields) if field not in answers.columns]
            hint = f"; to grade a field, name a column like it: {listed(without_column)}" if without_column else ""
            note(problem + hint)
    expected: dict[str, Expected] = {}
    for column in columns:
        if file.covers(name):
            check_unused(column, _sent_columns(request, intake))
        grader = Grader.of(
            column, schema, decimal_comma=answers.table.decimal_comma, from_fields=request.results_have_fields
        )
        with reading_hint():
            _, expected[column] = read_expected(rows, column, grader, answers.table, note)
    return Trial(ids.count, expected=expected)


def _graded_columns(answers: AnswersFile, request: BatchRequest, fields: list[str]) -> list[str]:
    """Return the columns of a table of answers that are compared. Raises `InputError` if that is not clear."""
    columns = answers.columns
    if request.expect:
        if lacking := [column for column in request.expect if column not in columns]:
            reason = f"no column {lacking[0]!r}; available columns: {listed(columns)}"
            raise InputError(answers.name, "", reason + closest_column_hint(lacking[0], columns))
        return list(request.expect)
    if fields:
        if named := [field for field in dict.fromkeys(fields) if field in columns]:
            return named
        reason = f"no column is named like one of the fields {listed(fields)}; available columns: {listed(columns)}"
        raise InputError(answers.name, "", reason)
    if len(columns) == 1 or WHOLE_ANSWER in columns:
        return [WHOLE_ANSWER] if columns[1:] else columns
    reason = f"the results have no fields, so choose among the columns {listed(columns)} with " + option("expect")
    raise InputError(answers.name, "", reason)


def _prompt_lengths(
    request: BatchRequest, table: InputTable, intake: RowSelection, progress: ReadingProgress, splitter: Splitter | None
) -> Iterator[list[int]]:
    """Yield the estimated input tokens of each row's prompts, or nothing if the rows are not sent to a model."""
    if (prompts := intake.prompts) is None:
        return
    schema = prompts.shared.get("schema")
    columns = [name for name in table.wanted if name != intake.id_column]
    shared = estimate_text_tokens(
        prompts.shared.get("system", "") + ("" if schema is None else instruction_for(schema))
    )
    if request.examples is not None and prompts.kind.writes_text:
        shared += estimate_text_tokens(examples_instruction(encode_examples(request.examples)))
    for row in islice(table.reported_rows(progress), intake.limit):
        try:
            if splitter is not None:
                texts = splitter.prompts(row)
            elif prompts.template is not None:
                texts = [prompts.template.render(row.values)]
            else:
                texts = [input_text(row.values, columns)]
        except InvalidInput:  # only a row of the sample has to be valid
            texts = [""]
        yield [1 + shared + estimate_text_tokens(text) for text in texts]
