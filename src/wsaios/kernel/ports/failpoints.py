"""Named points between writes at which a crash must be harmless. Each has a test that kills the process there."""

from collections.abc import Callable
from typing import Final

Failpoint = Callable[[str], None]
"""A hook that is called with the name of the point just reached. It may exit the process or raise."""

FAMILIES: Final = (
    "shards",
    "batches",
    "replayed",
    "accepted",
    "payloads",
    "passed",
    "updated",
    "spilled",
    "saved",
    "ended",
    "results",
    "links",
    "links_done",
    "releases",
    "releases_done",
    "keys",
    "facts",
    "records",
    "definitions",
    "runs",
    "steps_gone",
    "steps",
    "taken",
    "purged",
    "entries",
)
"""The fields of `Commit` that a commit writes, in the order of writing."""

OPENING: Final = ("open.locked", "open.migrating", "open.migrated", "open.taking", "open.taken")
"""The points in opening a ledger: the lock, the migration, and before and after committing the owner's row.

``open.migrating`` is reached only if a migration is pending.
"""

PRUNING: Final = (
    "prune.begin",
    "prune.runs",
    "prune.outcomes",
    "prune.keys",
    "prune.facts",
    "prune.batches",
    "prune.before_commit",
    "prune.after_commit",
)
"""The points in one round of pruning."""

CLOSING: Final = ("close.begin", "close.left", "close.emptied", "close.closed")
"""The points in closing a ledger: clearing the owner's row, checkpointing the log and closing the connection.

The lock is released after the last of them.
"""

FAILPOINTS: Final = (
    *OPENING,
    "ledger.begin",
    "ledger.owner",
    *(f"ledger.{family}" for family in FAMILIES),
    "ledger.before_commit",
    "ledger.after_commit",
    *PRUNING,
    *CLOSING,
    "driver.after_commit",
    "driver.after_acknowledge",
    "driver.before_dispatch",
    "driver.after_dispatch",
    "driver.on_report",
    "batch.before_rename",
    "batch.after_rename",
)
"""All failpoint names. ``ledger.<family>`` is reached only if that field of the commit had something to write."""


def nothing(name: str) -> None:
    """Do nothing. This is the failpoint hook outside tests."""
