"""Apply the options `sample` and `expect` to the input of a batch."""

from collections.abc import Callable
from itertools import islice

from wsaios.scheduler.planning.batch_definitions import no_effect
from wsaios.sdk.batch.plan.request import BatchRequest
from wsaios.sdk.batch.rows.reader import RowSelection, wanted_columns
from wsaios.sdk.trial.grading import Grader
from wsaios.sdk.trial.trial import Trial, check_unused, draw, read_expected
from wsaios.tables.source import InputTable, Source


def plan_trial(
    request: BatchRequest,
    file: Source,
    table: InputTable,
    intake: RowSelection,
    schema: object,
    note: Callable[[str], None],
) -> Trial | None:
    """Return the trial, and restrict `table` to its sample. `schema` is that of the results. None without a trial.

    Raises:
        InvalidInput, InputError: the expected answers cannot be used.
    """
    column, prompts = request.expect, intake.prompts
    if column is None and request.sample is None:
        return None
    if column is None:
        rows = sum(1 for _ in islice(table.rows(), request.limit))
        trial = Trial(rows, draw(rows, request.sample))
    else:
        if request.model is not None and not request.then and (prompts is None or prompts.embeds):
            raise no_effect("expect", "an embedding model gives no answers to compare")
        mapping, later = intake.mapping, intake.then_prompts.values()
        used = (*wanted_columns(mapping, None, intake.required, intake.accepted, prompts, later), *request.attach)
        sends_by_name = prompts is not None and prompts.template is None and not mapping.pairs
        check_unused(column, (*used, *prompts.accepted) if prompts is not None and sends_by_name else used)
        grader = Grader.of(column, schema, decimal_comma=table.decimal_comma)
        cells = islice(file.rows_with(column, table), request.limit)
        rows, expected = read_expected(cells, column, grader, file.name, note)
        trial = Trial(rows, draw(rows, request.sample, expected), expected, grader, column if file.is_whole else None)
    table.only = trial.numbers
    return trial
