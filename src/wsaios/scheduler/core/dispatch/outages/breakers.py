"""Circuit breakers, which make a batch wait while its provider fails every call, as in an outage.

A breaker is *closed* while rows start as usual, and *opens* after `OPENING_FAILURES` consecutive failures. Two kinds of
calls then test the provider:

- A *probe*, in this module, is a waiting row that is sent while the breaker is open. An answer closes the breaker.
- A *check* is a request that is known to be good, which the glossary and `Probes` call a probe. It is sent just before
  the batch would stop. If it succeeds, the rows are at fault and not the provider.

An *account error* concerns the user's account with the provider, for example a lack of credit. A *job* is a batch that
was submitted through ``/v1/batches`` of the gateway.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

import msgspec

from wsaios.kernel.batches.batch_definition import Stop
from wsaios.kernel.models.cascade import cascade_of
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.providers.outage_wait import OutageWait, Submitter, outage_wait
from wsaios.kernel.providers.stored_response import stored_response
from wsaios.kernel.states import State
from wsaios.kernel.tasks.retry import wait_us
from wsaios.kernel.tasks.task import Batch, Failure, Shard, Task
from wsaios.scheduler.core.dispatch.outages.probes import Probes, ProviderCheck
from wsaios.scheduler.core.dispatch.outages.screening import Screening
from wsaios.scheduler.core.dispatch.stops import Stops
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import is_over

OPENING_FAILURES: Final = 3
"""Consecutive failures that open a breaker."""
ACCOUNT_PROBES: Final = 3
"""Failed probes after which an account error stops the batch."""
LAST_ROWS_WAIT_US: Final = 15_000_000
"""How long a batch in which only failing rows remain waits, before it attributes the failures to those rows."""
LAST_ROWS: Final = 3
"""The rows are blamed only if at most this many first failed after the last success. More suggest a real outage."""
_PROBE_DELAYS_US: Final = (1, 250_000, 500_000, 1_000_000, 2_000_000, 4_000_000, 5_000_000)
"""The wait before each probe; the last one repeats."""
_CHECK_TIMEOUT_US: Final = 60_000_000
"""How long the check of a provider may put off a stop."""
_RECENT_US: Final = 65_000_000
"""A batch stops at its outage timeout only if one of its calls has failed within this time.

Other work can delay its probes, and without a recent failure the outage may already be over.
"""
_CONNECTION_FAILURES: Final = frozenset({"ConnectionFailed", "ConnectTimeout"})
_PROXY_ERRORS: Final = frozenset({502, 504})


class ProviderFault(NamedTuple):
    """Why a batch is held or stopped: an outage or an account error, and the latest failure that shows it.

    Attributes:
        certain: The provider has said that a budget is used up, so no row is ever blamed for it.
        no_route: The call got status 404 without a JSON error, as from a proxy whose server is restarting.
        waited_out: It is an account error that counts as an outage for now.
    """

    cause: Cause
    failure: Failure
    certain: bool = False
    no_route: bool = False
    waited_out: bool = False


class _FailedRow(msgspec.Struct, gc=False):
    """A row whose last `failures` calls failed for the same cause, the first of them at `first_us`.

    `alone` is False if the last call was a micro-batch, which another row may have caused to fail.
    """

    cause: Cause
    first_us: int
    failures: int = 0
    alone: bool = True


class _Breaker(msgspec.Struct):
    """The state of one shard's provider.

    Attributes:
        shard: The queue of one handler of a batch.
        fault: The latest failure.
        failed_us: When the latest failure was.
        rows: By task id, the rows whose latest call failed because of the provider.
        failures: The number of consecutive failures.
        since_us: When those began, or when the last success was, if that is later.
        opened_us: When the breaker opened; 0 while it is closed. Calls that start later are probes.
        probes: The number of probes that have failed.
        probe_us: The earliest time for the next probe.
        success_us: When the latest successful call ended.
        success_began_us: The latest start of a successful call.
        overloads: The number of consecutive calls that met an overload.
        overloaded_us: When those began.
        overloaded_rows: The ids of their rows.
        account_error_us: When every call began to get an account error, which includes a proxy's status 404, or 0.
        check: The check that has been asked for, with its outcome once that is known.
        check_until_us: When the batch stops without the outcome of that check.
        repeats_row: Whether a job's check repeats an answered row, in place of a small request.
        was_checked: Whether a job's model has been checked since a row succeeded.
        screening: Set from when a job's model passes a check, until a row succeeds or a check fails.
        passed_check: Whether a job's model has passed its latest check.
    """

    shard: Shard
    fault: ProviderFault
    failed_us: int = 0
    rows: dict[int, _FailedRow] = {}
    failures: int = 0
    since_us: int = 0
    opened_us: int = 0
    probes: int = 0
    probe_us: int = 0
    success_us: int = 0
    success_began_us: int = 0
    overloads: int = 0
    overloaded_us: int = 0
    overloaded_rows: set[int] = set()
    account_error_us: int = 0
    check: ProviderCheck | None = None
    check_until_us: int = 0
    repeats_row: bool = False
    was_checked: bool = False
    screening: Screening | None = None
    passed_check: bool = False

    def close(self) -> None:
        """Let calls start again, and end the series of failures."""
        self.failures = self.opened_us = self.probes = self.account_error_us = 0
        self.check = None

    def end_overload(self) -> None:
        """End the series of overloads."""
        self.overloads = 0
        self.overloaded_rows.clear()

    @property
    def rejected(self) -> bool:
        """Whether enough probes have confirmed an account error."""
        return self.fault.cause == Cause.ACCOUNT and self.probes >= ACCOUNT_PROBES


class Breakers:
    """Keeps one circuit breaker for each handler of each batch that has the `hold` option.

    A call that fails with an outage or an account error does not use up an attempt. Its row moves to the back of the
    queue, so that other rows are tried next. While a breaker is open, only one row runs at a time, as a probe.

    Some rows fail in this way because of their own content. So when only failing rows remain, and the provider has
    answered other rows in the meantime, those rows are *blamed*: their failures use up attempts, and the batch can end.
    Without such answers, a check is sent just before the batch would stop. If it succeeds, the rows are blamed too.

    An overload does not open a breaker, because each row already waits before its retry. But an overload that lasts for
    the outage timeout stops the batch. Breakers are not stored in the ledger, so a new core has to detect an outage
    again. Only the stop of a batch is stored.

    A job's submitter cannot set an outage timeout. So once its model has given an answer, a job *waits out* outages
    until its completion window ends. At the point where an ordinary batch would stop, the job's model is checked
    instead. If the check succeeds, a `Screening` finds out which of the job's rows are bad.

    Attributes:
        answered_us: By handler, when its model last gave an answer.
        active: The breakers by shard; empty until a provider fails.
        again_us: When `run` has to be called again, if no event arrives.
    """

    def __init__(self, table: TaskTable, stops: Stops, probes: Probes, paused: Callable[[Shard], bool]) -> None:
        self._table = table
        self._stops = stops
        self._probes = probes
        self._paused = paused
        # By batch, and then by shard id and task id: the failures of a blamed row that have yet to use up attempts.
        self._blamed: dict[int, dict[tuple[int, int], int]] = {}
        self.answered_us: dict[str, int] = {}
        self.active: dict[int, _Breaker] = {}
        self.again_us: int | None = None

    def wait_of(self, shard: Shard, submitter: Submitter = Submitter.OTHER) -> OutageWait:
        """Return how long a task of this shard waits for its provider. `batch_s` is None unless a breaker applies."""
        batch = self._table.batches.get(shard.batch)
        spec = self._table.executor.handlers.get(shard.handler)
        return outage_wait(
            shard.handler,
            batch,
            submitter,
            model_has_answered=shard.handler in self.answered_us,
            model_timeout_s=None if spec is None else spec.outage_timeout_s,
        )

    def is_screening(self, shard: Shard) -> bool:
        """Return whether a shard is of a job whose rows keep failing, although its model has passed a check."""
        breaker = self.active.get(shard.id)
        return breaker is not None and breaker.screening is not None

    def holding(self, batch: int) -> ProviderFault | None:
        """Return the fault of a breaker of this batch that is open and has had a probe fail, or None."""
        return next(
            (breaker.fault for breaker in self.active.values() if breaker.probes and breaker.shard.batch == batch), None
        )

    def failed(self, task: Task, fault: ProviderFault, *, alone: bool, of_worker: bool = False) -> bool:
        """Record that a running task's call failed because of the provider.

        Return True if the failure should not use up an attempt. Return False if the row is blamed, or if its batch does
        not have the `hold` option.

        `alone` is False if the call was a micro-batch. `of_worker` says that only one worker is failing. The others may
        still get answers, so that failure does not count towards opening the breaker.
        """
        shard = self._table.shards[task.shard]
        wait = self.wait_of(shard)
        if wait.batch_s is None:
            return False
        blamed = self._blamed.get(shard.batch, {})
        if (task.shard, task.id) in blamed and not fault.certain:
            self._count_earlier_failures(task)
            return False
        now_us = self._table.now_us
        breaker = self.active.setdefault(task.shard, _Breaker(shard, fault))
        breaker.account_error_us = (breaker.account_error_us or now_us) if fault.cause == Cause.ACCOUNT else 0
        # A proxy may answer with status 404 while its server restarts, and an operator may replace a refused key.
        wait_s = wait.no_route_s if fault.no_route else wait.account_s
        if breaker.account_error_us and wait_s and now_us < breaker.account_error_us + wait_us(wait_s):
            fault = fault._replace(cause=Cause.OUTAGE, waited_out=True)
        row = breaker.rows.get(task.id)
        if row is None or row.cause != fault.cause:
            row = breaker.rows[task.id] = _FailedRow(fault.cause, now_us)
        row.failures += 1
        row.alone = alone
        if of_worker:
            return True
        # A row's content can make a server fail, but cannot prevent a connection to it.
        may_be_bad_row = fault.cause == Cause.OUTAGE and fault.failure.kind not in _CONNECTION_FAILURES
        if breaker.screening is not None and may_be_bad_row:
            breaker.screening.failed(task, fault.failure, task.body.changed_us)
            return True
        # A screening is only for outages that a bad row could cause. Any other failure ends it.
        breaker.screening = None
        self._count_failure(breaker, task, fault)
        return True

    def _count_failure(self, breaker: _Breaker, task: Task, fault: ProviderFault) -> None:
        """Extend a breaker's series of failures. Open the breaker, or delay its next probe if it is open."""
        now_us = self._table.now_us
        if not breaker.failures:
            breaker.since_us = now_us
        breaker.fault = fault
        breaker.failed_us = now_us
        breaker.failures += 1
        if _is_probe(task, breaker):
            breaker.probes += 1
            breaker.probe_us = now_us + _PROBE_DELAYS_US[min(breaker.probes, len(_PROBE_DELAYS_US) - 1)]
        elif not breaker.opened_us and breaker.failures >= OPENING_FAILURES:
            breaker.opened_us = now_us
            breaker.probe_us = now_us + _PROBE_DELAYS_US[0]
            # Take back the prefetched rows, so that they are not sent to the failing provider.
            self._table.effects.recalls = True

    def _count_earlier_failures(self, task: Task) -> None:
        """Let the failures for which a row was blamed use up its attempts."""
        shard = self._table.shards[task.shard]
        blamed = self._blamed[shard.batch]
        options = self._table.executor.options(task, shard.handler)
        task.body.attempts = min(options.max_attempts, task.body.attempts + blamed[task.shard, task.id])
        blamed[task.shard, task.id] = 0

    def answered(self, task: Task, *, succeeded: bool, overload: Failure | None = None) -> None:
        """Record that a running task's call ended with neither an outage nor an account error."""
        if overload is not None and self.wait_of(self._table.shards[task.shard]).batch_s is not None:
            self._overloaded(task, ProviderFault(Cause.OVERLOAD, overload))
        breaker = self.active.get(task.shard)
        if breaker is None:
            return
        if overload is None:
            breaker.end_overload()
        breaker.rows.pop(task.id, None)
        if succeeded:
            breaker.screening = None
            breaker.was_checked = False
            breaker.success_us = breaker.since_us = self._table.now_us
            breaker.success_began_us = max(breaker.success_began_us, task.body.changed_us)
        # A call that began before the breaker opened says nothing about new calls.
        if not breaker.opened_us or _is_probe(task, breaker):
            breaker.close()

    def _overloaded(self, task: Task, fault: ProviderFault) -> None:
        """Record that a running task's call has met an overload."""
        breaker = self.active.setdefault(task.shard, _Breaker(self._table.shards[task.shard], fault))
        if breaker.screening is not None:
            breaker.screening.failed(task, fault.failure, task.body.changed_us)
            return
        breaker.failed_us = self._table.now_us
        if not breaker.overloads:
            breaker.overloaded_us = self._table.now_us
        breaker.overloads += 1
        breaker.overloaded_rows.add(task.id)
        if not breaker.opened_us or _is_probe(task, breaker):
            breaker.fault = fault

    def rows_allowed(self, shard: int, most: int) -> int:
        """Return how many of `most` rows of a shard may start now: all, one as a probe, or none."""
        breaker = self.active.get(shard)
        if breaker is not None and breaker.screening is not None and breaker.check is None:
            # During a screening, rows start freely until the next check is due.
            job = self._table.batches.get(breaker.shard.batch)
            return 0 if job is not None and breaker.screening.needs_probe(job) else most
        if breaker is None or not breaker.opened_us:
            return most
        if breaker.rejected or self._table.now_us < breaker.probe_us:
            return 0
        return 0 if any(_is_probe(task, breaker) for task in self._running_tasks(shard)) else min(most, 1)

    def run(self) -> None:
        """Blame the last rows or stop a batch, if it is time to, and set `again_us`."""
        self.again_us = None
        for breaker in list(self.active.values()):
            batch = self._table.batches.get(breaker.shard.batch)
            is_needed = breaker.failures or breaker.overloads or breaker.rows or breaker.passed_check
            if batch is None or not is_needed or not self._act_on(batch, breaker):
                self.active.pop(breaker.shard.id, None)
        if not self.active:
            self.again_us = None

    def _act_on(self, batch: Batch, breaker: _Breaker) -> bool:
        """Act on the state of a breaker, and return whether to keep it."""
        wait = self.wait_of(breaker.shard)
        if is_over(batch) or self._stops.stopped(batch) or wait.batch_s is None:
            return False
        if self._paused(breaker.shard):
            # A paused batch sends no probes. Drop the breaker, so that the pause does not count towards the outage
            # timeout.
            return False
        timeout_us = wait_us(wait.batch_s)
        waits_out = wait.until_window_ends or breaker.fault.waited_out
        must_stop = breaker.failures > 0 and self._decide_on_failures(batch, breaker, timeout_us, waits_out=waits_out)
        if waits_out:
            must_stop = must_stop or self._decide_for_job(batch, breaker, timeout_us)
        else:
            must_stop = must_stop or self._overload_has_lasted(breaker, timeout_us)
        if must_stop:
            reason = "account" if breaker.fault.cause == Cause.ACCOUNT else "outage"
            self._stops.stop(batch, Stop(reason, str(breaker.fault.failure)))
            self.active = {shard: breaker for shard, breaker in self.active.items() if breaker.shard.batch != batch.id}
        return True

    def _decide_on_failures(self, batch: Batch, breaker: _Breaker, timeout_us: int, *, waits_out: bool) -> bool:
        """Blame the failed rows if they are the cause, and return whether the batch has to stop.

        With `waits_out`, the batch is a job, which an outage does not stop.
        """
        if breaker.fault.cause == Cause.ACCOUNT:
            must_stop = self._decide_on_account_error(batch, breaker)
        else:
            must_stop = self._decide_on_outage(batch, breaker, timeout_us, waits_out=waits_out)
        if breaker.opened_us and not must_stop:
            # Set the timer for the next probe.
            self._is_due(breaker.probe_us)
        return must_stop

    def _decide_on_account_error(self, batch: Batch, breaker: _Breaker) -> bool:
        """Return True if an account error is confirmed, and no call that could still succeed is running."""
        all_failed_alone = self._only_failed_rows_remain(batch) and all(row.alone for row in breaker.rows.values())
        # Calls that began before the credit ran out may still succeed. So only the success of a call that began after
        # the failures shows that the account works.
        may_blame = all_failed_alone and not breaker.fault.certain
        if may_blame and _rows_are_at_fault(batch, breaker, breaker.success_began_us, 1):
            self._blame(breaker)
            return False
        return (all_failed_alone or breaker.rejected) and not self._running_tasks(breaker.shard.id)

    def _decide_on_outage(self, batch: Batch, breaker: _Breaker, timeout_us: int, *, waits_out: bool) -> bool:
        """Return True if an outage has lasted for the timeout, and no check shows that the rows are its cause."""
        seem_at_fault = self._last_rows_seem_at_fault(batch, breaker, timeout_us)
        if seem_at_fault and not (waits_out and _is_unreachable(breaker.fault)):
            self._blame(breaker)
            return False
        if waits_out or (breaker.check is None and not self._outage_has_lasted(breaker, timeout_us)):
            return False
        if not self._only_failed_rows_remain(batch):
            return True
        # The batch is about to stop, but all its remaining rows may be bad ones. A check decides.
        works = self._provider_works(breaker)
        if works:
            self._blame(breaker)
        return works is False

    def _decide_for_job(self, batch: Batch, breaker: _Breaker, timeout_us: int) -> bool:
        """Check the model of a job that waits out outages when that is due, and return whether the job has to stop."""
        if breaker.check is None and self._is_job_check_due(batch, breaker, timeout_us):
            self._start_job_check(batch, breaker, timeout_us)
        works = None if breaker.check is None else breaker.check.works
        if works is None:
            return False
        breaker.was_checked = True
        breaker.passed_check = works
        if works and breaker.repeats_row:
            self._blame(breaker)
        elif works:
            self._screen_rows(breaker)
        elif self._outage_has_lasted(breaker, timeout_us) and self._model_answers_others(breaker):
            # The model works for other callers, so this is no outage that waiting would end.
            return True
        else:
            # The outage is real. Begin another wait, after which the model is checked again.
            breaker.check = None
            breaker.screening = None
            breaker.since_us = breaker.overloaded_us = self._table.now_us
        return False

    def _screen_rows(self, breaker: _Breaker) -> None:
        """Start or continue the screening of a job, whose model has just passed a check."""
        if breaker.screening is None:
            breaker.screening = Screening(self._table, (*breaker.rows, *breaker.overloaded_rows))
        else:
            breaker.screening.fail_bad_rows()
        breaker.rows.clear()
        breaker.end_overload()
        breaker.close()

    def _is_job_check_due(self, batch: Batch, breaker: _Breaker, timeout_us: int) -> bool:
        """Return whether to check a job's model now: for its screening, or where another batch would stop or blame."""
        if breaker.screening is not None:
            # A row that is still running may succeed, and show that the server was only busy.
            return breaker.screening.needs_probe(batch) and not self._running_tasks(breaker.shard.id)
        if breaker.fault.cause == Cause.ACCOUNT:
            return False
        if not breaker.was_checked and breaker.failures and self._last_rows_seem_at_fault(batch, breaker, timeout_us):
            return True
        # If the last check passed, new failures probably come from more bad rows, so check again sooner.
        duration_us = min(LAST_ROWS_WAIT_US, timeout_us) if breaker.passed_check else timeout_us
        return self._outage_has_lasted(breaker, duration_us) or self._overload_has_lasted(breaker, duration_us)

    def _start_job_check(self, batch: Batch, breaker: _Breaker, timeout_us: int) -> None:
        """Check a job's model, by repeating an answered row or else with a small request."""
        # A proxy may have an answered row in its cache, so that row is no evidence before the timeout.
        may_repeat = batch.ended.get(State.SUCCEEDED) and self._outage_has_lasted(breaker, timeout_us)
        task = self._failed_task(breaker) if may_repeat and self._only_failed_rows_remain(batch) else None
        breaker.repeats_row = task is not None
        if task is not None:
            breaker.check = self._probes.check(task)
        else:
            breaker.check = self._probes.check_with_small_request(breaker.shard)
        breaker.probe_us = self._table.now_us

    def _model_answers_others(self, breaker: _Breaker) -> bool:
        """Return whether the model has answered other calls just before its server failed a row again."""
        answered_us = self.answered_us.get(breaker.shard.handler, 0)
        is_recent = max(breaker.opened_us, breaker.failed_us - _RECENT_US) < answered_us < breaker.failed_us
        return is_recent and not _is_unreachable(breaker.fault)

    def _provider_works(self, breaker: _Breaker) -> bool | None:
        """Return whether a request that was answered before still succeeds; None until that is known."""
        if breaker.check is None:
            task = self._failed_task(breaker)
            if task is None:
                return False
            breaker.check = self._probes.check(task)
            breaker.check_until_us = self._table.now_us + _CHECK_TIMEOUT_US
            breaker.probe_us = self._table.now_us
        if breaker.check.works is None and self._is_due(breaker.check_until_us):
            return False
        return breaker.check.works

    def _failed_task(self, breaker: _Breaker) -> Task | None:
        """Return any one of the breaker's failed rows that is in memory, or None."""
        return next(filter(None, map(self._table.tasks.get, breaker.rows)), None)

    def _last_rows_seem_at_fault(self, batch: Batch, breaker: _Breaker, timeout_us: int) -> bool:
        """Return whether only a few failing rows remain, and they have failed for long enough to be blamed."""
        return (
            self._only_failed_rows_remain(batch)
            and self._is_due(breaker.since_us + min(LAST_ROWS_WAIT_US, timeout_us))
            and _rows_are_at_fault(batch, breaker, breaker.success_us, LAST_ROWS)
        )

    def _outage_has_lasted(self, breaker: _Breaker, duration_us: int) -> bool:
        return breaker.opened_us > 0 and self._still_fails_at(breaker, breaker.since_us + duration_us)

    def _overload_has_lasted(self, breaker: _Breaker, duration_us: int) -> bool:
        if breaker.overloads < OPENING_FAILURES:
            return False
        return self._still_fails_at(breaker, breaker.overloaded_us + duration_us)

    def _still_fails_at(self, breaker: _Breaker, at_us: int) -> bool:
        """Return whether `at_us` has come, and a call has failed recently. Before `at_us`, set a timer for it."""
        return self._is_due(at_us) and self._table.now_us <= breaker.failed_us + _RECENT_US

    def _only_failed_rows_remain(self, batch: Batch) -> bool:
        failed = sum(len(breaker.rows) for breaker in self.active.values() if breaker.shard.batch == batch.id)
        # Do not count the rows that a cascade has on hold, because they wait until the failed rows finish.
        held = 0 if (cascade := cascade_of(batch.meta)) is None else cascade.held
        return failed >= batch.rows - sum(batch.ended.values()) - held

    def _blame(self, breaker: _Breaker) -> None:
        """Let the next failures of a breaker's rows use up their attempts, and close the breaker."""
        self._blamed = {batch: rows for batch, rows in self._blamed.items() if batch in self._table.batches}
        blamed = self._blamed.setdefault(breaker.shard.batch, {})
        blamed |= {(breaker.shard.id, task_id): row.failures for task_id, row in breaker.rows.items()}
        breaker.rows.clear()
        breaker.close()

    def _is_due(self, at_us: int) -> bool:
        """Return whether it is `at_us` or later, and if not, set a timer for it."""
        if at_us > self._table.now_us:
            self.again_us = min(at_us, self.again_us or at_us)
        return at_us <= self._table.now_us

    def _running_tasks(self, shard: int) -> list[Task]:
        tasks = (self._table.tasks.get(task_id) for task_id, _ in self._table.executor.slots)
        return [task for task in tasks if task is not None and task.shard == shard and task.state == State.RUNNING]


def _rows_are_at_fault(batch: Batch, breaker: _Breaker, served_us: int, most: int) -> bool:
    """Return whether the failures seem to be caused by the rows themselves, and not by the provider.

    That is so if some row of the batch has been answered, and at most `most` of the failing rows first failed at or
    after `served_us`, when the provider was last known to work.
    """
    cascade = cascade_of(batch.meta)
    if not (batch.ended.get(State.SUCCEEDED) or (cascade is not None and cascade.asked)):
        return False
    return sum(row.first_us >= served_us for row in breaker.rows.values()) <= most


def _is_unreachable(fault: ProviderFault) -> bool:
    """Return whether a request did not reach the model: its connection, a proxy or its account failed."""
    response = stored_response(fault.failure.traceback)
    is_proxy_error = response is not None and response.status in _PROXY_ERRORS
    return fault.no_route or fault.waited_out or fault.failure.kind in _CONNECTION_FAILURES or is_proxy_error


def _is_probe(task: Task, breaker: _Breaker) -> bool:
    """Return whether a running task was dispatched while the breaker was open."""
    return 0 < breaker.opened_us < task.body.changed_us
