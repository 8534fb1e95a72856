"""Pass the failures that no engine has logged from the scheduler's commits to its `FailureLog`."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

from wsaios.engines.invoke.failure_log import FailedTask, FailureLog
from wsaios.kernel.ports.events import Effects
from wsaios.kernel.ports.ledger import Payload
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Failure, Flag, Outcome
from wsaios.kernel.tasks.task_names import NAMED_IN_ARGUMENTS

_FAILED_STATES: Final = frozenset({int(State.FAILED), int(State.LOST), int(State.EXPIRED)})
_NOT_STARTED: Final = Failure("Expired", "the online call did not start within its model's online_wait_s")
Payloads = dict[int, Payload]


class StoredFailures:
    """A `Recorder`. It calls `read_payloads` for the tasks whose name is in their arguments."""

    def __init__(self, log: FailureLog, read_payloads: Callable[[Sequence[int]], Awaitable[Payloads]]) -> None:
        self._log = log
        self._read_payloads = read_payloads
        self._reads: set[asyncio.Future[Payloads]] = set()

    def committed(self, effects: Effects, seconds: float | None) -> None:  # noqa: ARG002  # it is a `Recorder`
        """Log the failures in a commit."""
        unnamed = []
        for failed in _unlogged(effects):
            if failed.handler in NAMED_IN_ARGUMENTS:
                unnamed.append(failed)
            else:
                self._log.log(failed)
        if unnamed:
            read = asyncio.ensure_future(self._read_payloads([failed.task for failed in unnamed]))
            self._reads.add(read)
            read.add_done_callback(partial(self._log_with_names, unnamed))
        for run in effects.runs:
            self._log.run_ended(run)

    def _log_with_names(self, failures: list[FailedTask], read: asyncio.Future[Payloads]) -> None:
        """Log the failures, under their handlers' names if the ledger could not be read."""
        self._reads.discard(read)
        payloads = {} if read.cancelled() or read.exception() else read.result()
        for failed in failures:
            payload = payloads.get(failed.task)
            self._log.log(failed, b"" if payload is None else payload.data)


def _unlogged(effects: Effects) -> list[FailedTask]:
    failures = [
        FailedTask(logging.WARNING, task, shard.handler, shard.tenant, failure)
        for task, shard, failure in effects.aborted
    ]
    for closed in effects.closed:
        outcome = closed.outcome
        # A batch reports the errors of its rows.
        if outcome.state not in _FAILED_STATES or closed.shard is None or closed.shard.batch:
            continue
        if outcome.id not in effects.logged and (failure := _failure_to_log(outcome)) is not None:
            failures.append(FailedTask(logging.ERROR, outcome.id, closed.handler, closed.shard.tenant, failure))
    return failures


def _failure_to_log(outcome: Outcome) -> Failure | None:
    """Return a task's failure. An online call also fails by expiring, and is logged without a traceback."""
    is_online = outcome.body.flags & Flag.TRANSIENT
    failure = outcome.failure
    if outcome.state == State.EXPIRED:
        return _NOT_STARTED if is_online else None
    return Failure(failure.kind, failure.message) if is_online and failure is not None else failure
