"""What a service tells its callers about the process that leads its ledger."""

from typing import Literal

import msgspec

LeaderKind = Literal["self", "scheduler", "batch", "workflow", "none"]


class LeaderStatus(msgspec.Struct, frozen=True):
    """Who leads the ledger: this service, another scheduler, a `batch run`, a `workflow run`, or nobody.

    `name` and `pid` identify another leader. `takes_over` says that this service leads once that one has ended.
    """

    kind: LeaderKind
    name: str = ""
    pid: int = 0
    takes_over: bool = False

    def explained(self) -> str:
        """Describe the state of a service that does not lead, and what it rules out."""
        if self.kind == "none":
            state = "no scheduler leads the ledger, so submitted work waits and the gateway is unavailable"
        elif self.kind == "scheduler":
            state = f"{self.name} (pid {self.pid}) leads the ledger, so only its handlers and models can run"
        else:
            state = (
                f"{self.name} (pid {self.pid}) leads the ledger, so you can follow and control work but not start any"
            )
        if self.takes_over:
            return f"{state}; this service takes over when the ledger is free"
        return f"{state}; this service won't take over, but leads if you restart it while the ledger is free"
