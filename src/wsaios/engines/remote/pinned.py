"""`PinnedEngine`: a `RemoteEngine` for calls that must each run on one particular worker."""

import sys
from collections.abc import Sequence
from typing import Final

from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.remote.calls import Call, Key
from wsaios.engines.remote.capacity import Capacity
from wsaios.engines.remote.engine import RemoteEngine
from wsaios.engines.remote.matching import Needs
from wsaios.engines.remote.roster import Member
from wsaios.kernel.ports.engine import Ended, OutcomeSink, Returned, Work

PINNED_LANE: Final = RemoteLane("celery", heartbeat_s=0.25, missed_heartbeats=sys.maxsize, adopt_s=10.0)
"""Only its timings are used. A call may block its worker for any time, so only `drop_worker` counts one as lost."""


class PinnedEngine(RemoteEngine):
    """Sends a call of any lane and handler to the worker whose id is the call's `key`."""

    async def start(self, sink: OutcomeSink) -> None:
        """Find the workers, and adopt the running attempts that they hold."""
        # A session ends with its connection, so it loses no message. Copies of a large one would delay all others.
        self._roster.resends = False
        await super().start(sink)

    def has_worker(self, worker: str) -> bool:
        """Return whether a worker takes calls now."""
        return worker in self._active

    def drop_worker(self, worker: str) -> None:
        """Count a worker as lost, because its connection has ended."""
        self._roster.drop(worker)

    def lane_of(self, attempt: Key) -> str | None:
        """Return the lane of an attempt, or None unless a worker is running it."""
        call = self._calls.get(attempt)
        return None if call is None or call.member is None else call.work.lane

    def _can_run(self, _work: Work) -> bool:
        return True

    def _needs_of(self, work: Work) -> Needs:
        return Needs(worker=work.key)

    def _candidates(self, _work: Work, needs: Needs) -> tuple[Sequence[Capacity], str]:
        member = self._active.get(needs.worker)
        return ([] if member is None else [member.capacity]), ""

    def _give_back(self, _work: Work, calls: list[Call], _mismatch: str) -> None:
        self._end_unsent(calls, lambda key: Returned(*key, "the command that executes it is not connected"))

    def _record_failure(self, member: Member, work: Work, report: Ended) -> None:
        """Record nothing, because a retry cannot go to another worker."""
