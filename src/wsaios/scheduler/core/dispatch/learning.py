"""Tell the adaptive limits how calls have ended, and log what that changes.

An adaptive limit lowers the number of concurrent calls when a service refuses some, and raises it after successes.
"""

from collections.abc import Collection, Sequence
from typing import Final

from wsaios.kernel.ports.engine import Cause, Ended, Verdict
from wsaios.kernel.ports.events import Event, Reported
from wsaios.kernel.tasks.limit import NO_FREE_SLOT, REFUSALS
from wsaios.kernel.tasks.retry import wait_us
from wsaios.kernel.tasks.task import MODEL
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.components.executor.values import Ref
from wsaios.scheduler.core.dispatch.outages.provider_failures import ProviderFailures
from wsaios.scheduler.core.state.task_table import TaskTable

_ASKED_TO_WAIT: Final = frozenset({Verdict.RETRY_AFTER, Verdict.REFUSED})
_LONGEST_SHARED_WAIT_S: Final = 120.0


def learn_limits(table: TaskTable, events: Sequence[Event], failures: ProviderFailures) -> None:
    """Feed all of a step's finished attempts to the adaptive limits, before any report is applied.

    Attempts that finished together ran together. Freeing their slots first would make concurrency appear to fall from
    one report to the next.
    """
    slots = table.executor.slots
    if not slots.limiters.learns:
        return
    reports = [report for event in events if type(event) is Reported for report in event.reports]
    ended_attempts = {(ended.task, ended.fence): ended for ended in reports if type(ended) is Ended}
    failed = {ref for ref, ended in ended_attempts.items() if ended.verdict != Verdict.SUCCEEDED}
    for ref, ended in ended_attempts.items():
        reservation = slots.reservation(ref)
        if reservation is None:
            continue
        if ended.cause == Cause.OVERLOAD and not ended.retry_after_s and failures.is_screening(reservation.shard):
            # A *screening* looks for the bad rows of a batch whose rows keep failing although its model has answered a
            # probe. So the cause is more likely this row than the server's capacity.
            continue
        if ref in failed:
            _learn_from_failure(table, reservation, ended, failed)
        elif ref == reservation.refs[0]:
            # The rows of a micro-batch share one call, which is counted only for the first of them.
            for limiter, adaptive in slots.limiters.adaptive_limits(reservation):
                adaptive.succeeded(limiter.running, reservation.since_us, unused=limiter.unused_reserve)


def _learn_from_failure(table: TaskTable, reservation: Reservation, ended: Ended, failed: Collection[Ref]) -> None:
    """Lower the adaptive limits of a call that a service has refused. `failed` has the step's failed attempts."""
    if ended.failure is not None and ended.failure.kind == NO_FREE_SLOT:
        return
    if ended.verdict in _ASKED_TO_WAIT:
        requested_wait_us = wait_us(_shared_wait_s(reservation, ended))
    elif ended.failure is not None and ended.failure.kind in REFUSALS:
        requested_wait_us = 0
    else:
        return
    now_us = table.now_us
    for limiter, adaptive in table.executor.slots.limiters.adaptive_limits(reservation):
        before = adaptive.allowed
        if ended.cause == Cause.OVERLOAD:
            # Whether every call under this limit has failed.
            alone = limiter.running <= len(failed) and all(call.refs[0] in failed for call in limiter.reservations)
            adaptive.overloaded(
                reservation.since_us, now_us, requested_wait_us, unused=limiter.unused_reserve, alone=alone
            )
        else:
            adaptive.rate_limited(reservation.since_us, now_us, requested_wait_us, unused=limiter.unused_reserve)
        if table.commands.restriction is not None:
            # For a command, finding the provider's limit is ordinary progress, and no operator reads a log.
            continue
        if adaptive.allowed < before and adaptive.report_cut(now_us):
            message = "a service refuses calls, so fewer run at a time"
            table.warn(message, limit=limiter.name, running=adaptive.allowed, before=before)
        elif adaptive.allowed > before:
            message = "a service refuses all calls, which counts as an outage; the limit is restored"
            table.warn(message, limit=limiter.name, running=adaptive.allowed)


def _shared_wait_s(reservation: Reservation, ended: Ended) -> float:
    """Return how long all tasks under the same limit should wait, when this one was told to retry later.

    A very long wait from a model is not shared. A provider may tell one request that exceeds its token quota to wait
    for a day, while it serves all others. If the wait does apply to the whole account, each row is refused once and
    then waits on its own.
    """
    is_model = reservation.shard.handler.startswith(MODEL)
    return 0.0 if is_model and ended.retry_after_s > _LONGEST_SHARED_WAIT_S else ended.retry_after_s
