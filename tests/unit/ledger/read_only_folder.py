"""Open a ledger in every way, in a folder that cannot be written."""

from collections.abc import Callable
from pathlib import Path

import pytest

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.ledger.location import locate
from wsaios.ledger.sqlite import SqliteLedger
from wsaios.ledger.sqlite.backup import backup
from wsaios.ledger.sqlite.copy import SqliteCopyEndpoint
from wsaios.sdk.admin.maintenance import prune


def refusals(ledger: Path) -> list[str]:
    """What everybody is told who reads or writes a ledger in a folder that cannot be written."""
    verbs: tuple[Callable[[], object], ...] = (
        lambda: SqliteLedger(ledger).open(1, "me"),
        lambda: backup(locate(ledger), str(ledger.with_name("copy.db")), lambda *_: None),
        lambda: SqliteLedger(ledger).check(),
        lambda: SqliteLedger(ledger).reads(),
        lambda: prune(str(ledger), 1.0),
        lambda: SqliteCopyEndpoint(locate(ledger), "me").enter(make=False),
    )
    said = set()
    for verb in verbs:
        with pytest.raises(LedgerUnavailable) as caught:
            verb()
        said.add(caught.value.reason)
    return sorted(said)
