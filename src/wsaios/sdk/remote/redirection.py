"""Send the requests of all clients in this process to the temporary ledger of a test."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_TEST_LEDGERS: Final[list[str]] = []


def ledger_in_use(url: str) -> str:
    """Return the ledger that a client of `url` uses now."""
    return _TEST_LEDGERS[-1] if _TEST_LEDGERS else url


@contextmanager
def clients_redirected(url: str) -> Iterator[None]:
    """Have all clients use this ledger during the block, including those that already exist."""
    _TEST_LEDGERS.append(url)
    try:
        yield
    finally:
        _TEST_LEDGERS.remove(url)
