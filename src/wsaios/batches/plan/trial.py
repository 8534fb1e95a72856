"""Apply the options `sample` and `expect` to the input of a batch."""

from array import array
from collections.abc import Callable, Iterator
from itertools import islice

from msgspec.structs import replace

from wsaios.batches.plan.request import BatchRequest
from wsaios.batches.rows.reader import RowSelection, wanted_columns
from wsaios.batches.trial.grading import Grader
from wsaios.batches.trial.report import input_text
from wsaios.batches.trial.trial import Trial, check_unused, draw, read_expected
from wsaios.definitions.batch_definitions import no_effect
from wsaios.definitions.json_schema import instruction_for
from wsaios.definitions.model_inputs import estimate_text_tokens
from wsaios.kernel.errors import InvalidInput
from wsaios.tables.source import InputTable, Source


def plan_trial(
    request: BatchRequest,
    file: Source,
    table: InputTable,
    intake: RowSelection,
    schema: object,
    note: Callable[[str], None],
    numbers: list[int] | None = None,
) -> Trial | None:
    """Return the trial, and restrict `table` to its sample. `schema` is that of the results. None without a trial.

    The sample has the rows with these `numbers`, if they are given.

    Raises:
        InvalidInput, InputError: the expected answers cannot be used.
    """
    column = request.expect
    prompts = intake.prompts
    if column is None and request.sample is None:
        return None
    # The length of an attachment is not known without opening it.
    lengths = () if request.sample is None or request.attach else array("L", _prompt_lengths(table, intake))
    if column is None:
        rows = len(lengths) or sum(1 for _ in islice(table.rows(), request.limit))
        trial = Trial(rows, draw(rows, request.sample))
    else:
        if request.model is not None and not request.then and (prompts is None or prompts.embeds):
            raise no_effect("expect", "an embedding model gives no answers to compare")
        mapping = intake.mapping
        later = intake.then_prompts.values()
        used = (*wanted_columns(mapping, None, intake.required, intake.accepted, prompts, later), *request.attach)
        sends_by_name = prompts is not None and prompts.template is None and not mapping.pairs
        check_unused(column, (*used, *prompts.accepted) if prompts is not None and sends_by_name else used)
        grader = Grader.of(column, schema, decimal_comma=table.decimal_comma)
        cells = islice(file.rows_with(column, table), request.limit)
        rows, expected = read_expected(cells, column, grader, file.name, note)
        trial = Trial(rows, draw(rows, request.sample, expected), expected, grader, column if file.is_whole else None)
    table.only = numbers or trial.numbers
    return replace(trial, numbers=table.only, lengths=lengths)


def _prompt_lengths(table: InputTable, intake: RowSelection) -> Iterator[int]:
    """Yield the estimated input tokens of each row, or nothing if the rows are not sent to a model."""
    if (prompts := intake.prompts) is None:
        return
    schema = prompts.shared.get("schema")
    columns = [name for name in table.wanted if name != intake.id_column]
    shared = estimate_text_tokens(
        prompts.shared.get("system", "") + ("" if schema is None else instruction_for(schema))
    )
    for row in islice(table.rows(), intake.limit):
        try:
            text = input_text(row.values, columns) if prompts.template is None else prompts.template.render(row.values)
        except InvalidInput:  # only a row of the sample has to be valid
            text = ""
        yield 1 + shared + estimate_text_tokens(text)
