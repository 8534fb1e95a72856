"""Which process leads a service's ledger, and which requests that rules out."""

from typing import Any, Final, Literal

import msgspec

from wsaios.batches.sharing.joined_runs import adds_no_work
from wsaios.batches.sharing.ledger_sharing import WORKFLOW_RUN, is_batch_command
from wsaios.kernel.errors import NeedsLeader
from wsaios.ledger.leadership import COPY_OF, Holder
from wsaios.scheduler import requests
from wsaios.sdk.embedded.scheduler import Scheduler

LeaderKind = Literal["self", "scheduler", "batch", "workflow", "none"]
_NEW_WORK: Final = (requests.SubmitOne, requests.BatchOpen, requests.RunStart, requests.SendMessage)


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

    def check(self, request: requests.Request[Any]) -> None:
        """Raise `NeedsLeader` for a request that the leader would refuse, or would leave waiting."""
        if self.kind == "batch":
            is_refused = not adds_no_work(request)
        elif self.kind == "workflow":
            is_refused = isinstance(request, _NEW_WORK)
        else:
            # A later leader would pay for the answer to a gateway request whose caller has long gone.
            is_online = isinstance(request, requests.SubmitOne) and bool(request.options.get("transient"))
            is_refused = is_online and self.kind == "none" and not self.takes_over
        if is_refused:
            raise NeedsLeader(self.explained())


def leader_status(scheduler: Scheduler) -> LeaderStatus:
    """Return who leads a started scheduler's ledger, as of its last poll."""
    standby = scheduler.standby
    if standby is None or not standby.waiting:
        return LeaderStatus("self")
    if (leader := standby.leader) is None:
        return LeaderStatus("none", takes_over=standby.will_take_over)
    name = leader.who.replace(COPY_OF, "worker of ", 1) if leader.who.startswith(COPY_OF) else leader.who
    return LeaderStatus(_kind_of(leader), name, leader.pid, standby.will_take_over)


def _kind_of(leader: Holder) -> LeaderKind:
    if is_batch_command(leader):
        return "batch"
    return "workflow" if leader.who == WORKFLOW_RUN else "scheduler"
