"""The figures of a graded or sampled batch, as the command, `map` and the service show them."""

import msgspec

from wsaios.kernel.usage import Usage


class Confusion(msgspec.Struct, frozen=True):
    """How many rows got the same wrong answer for the same expected one. `answer` is None for failed rows."""

    expected: str
    answer: str | None
    rows: int


class Accuracy(msgspec.Struct, frozen=True):
    """The share of `correct` answers among the `rows` that have an expected one, and its 95% interval."""

    rows: int
    correct: int
    share: float
    low: float
    high: float
    confusions: tuple[Confusion, ...]


class Projection(msgspec.Struct, frozen=True):
    """What all `rows` of the input would use, at the average of `measured_rows`.

    `cost` is None without a price. `cost_usd` is the part of it that is known to be in US dollars.
    """

    rows: int
    cost: float | None
    tokens: int
    measured_rows: int
    cost_usd: float = 0.0


class BatchSummary(msgspec.Struct, frozen=True):
    """What ``batch run`` prints at its end, for the rows that have finished so far.

    `ended` counts them by state, and `labels` by label. `labels` is null unless the results are labels, `accuracy`
    unless the batch has expected answers, and `projection` unless it is a finished sample with paid calls.
    """

    id: str
    finished: bool
    rows: int
    ended: dict[str, int]
    reused: int
    usage: Usage | None
    labels: dict[str, int] | None
    accuracy: Accuracy | None
    projection: Projection | None


class WrongRow(msgspec.Struct, frozen=True):
    """A row whose answer is not the expected one. `row` is its number in the file, and `id` that of its task.

    `text` has the columns that were sent. A failed row has an `error` in place of an `answer`.
    """

    row: int
    id: str
    input_id: str | int | None
    text: str
    expected: str
    answer: str | None
    error: str | None
