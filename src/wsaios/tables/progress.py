"""How a reader reports its progress."""

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final, Literal, NamedTuple

_ROWS_PER_REPORT: Final = 100


class ReadingPhase(NamedTuple):
    """One pass through an input. `total` is 0 if it is not known."""

    name: Literal["read_files", "read_rows"]
    total: int


class ReadingProgress(NamedTuple):
    """The callbacks for the start of a phase, and for how much of it is done."""

    start: Callable[[ReadingPhase], None] = lambda _: None
    advance: Callable[[int], None] = lambda _: None

    def counted[T](self, rows: Iterable[T]) -> Iterator[T]:
        """Yield rows as one phase, without reading ahead."""
        self.start(ReadingPhase("read_rows", 0))
        remaining = iter(rows)
        for reports, first in enumerate(remaining):
            self.advance(reports * _ROWS_PER_REPORT + 1)
            yield first
            yield from islice(remaining, _ROWS_PER_REPORT - 1)


UNREPORTED: Final = ReadingProgress()
