"""Send the requests of all clients in this process to the temporary ledger of a test."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from wsaios.kernel.tasks.intake import IntakeTask

Reserve = Callable[[IntakeTask], tuple[int, Callable[[], None]]]
"""Returns the id of a task from `submit_in`, and the function that stores the task."""
_TEST_LEDGERS: Final[list[tuple[str, Reserve]]] = []


def ledger_in_use(url: str) -> str:
    """Return the ledger that a client of `url` uses now."""
    return _TEST_LEDGERS[-1][0] if _TEST_LEDGERS else url


def redirected_intake() -> Reserve | None:
    """Return what takes the tasks of `submit_in` during a test, and None at other times."""
    return _TEST_LEDGERS[-1][1] if _TEST_LEDGERS else None


@contextmanager
def clients_redirected(url: str, reserve: Reserve) -> Iterator[None]:
    """Have all clients use this ledger during the block, including those that already exist."""
    _TEST_LEDGERS.append((url, reserve))
    try:
        yield
    finally:
        _TEST_LEDGERS.remove((url, reserve))
