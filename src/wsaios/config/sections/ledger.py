"""The ``[ledger]`` table."""

from typing import Annotated

import msgspec

from wsaios.scheduler.runtime.prune import MAX_RETENTION_S


class LedgerConfig(msgspec.Struct, frozen=True):
    """What the ledger keeps.

    Attributes:
        retention_s: How long finished work is kept. Without it, the value that a leader of the ledger last set
            applies, or else 7 days.
    """

    retention_s: Annotated[float, msgspec.Meta(ge=0, le=MAX_RETENTION_S)] | None = None
