"""Drives the core against the real clock, ledger and engine: gather, step, commit, and only then let go."""

import asyncio
import threading
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

from wsaios.kernel.clock import Clock
from wsaios.kernel.errors import Fenced, LedgerUnavailable, NotRunning, Unacknowledged, WsaiosError
from wsaios.kernel.task import Failure
from wsaios.ports.engine import Ended, Engine, Receipt, Report, Verdict, Work, Yielded
from wsaios.ports.events import (
    Barrier,
    Effects,
    Event,
    Reported,
    Token,
)
from wsaios.ports.failpoints import Failpoint, nothing
from wsaios.ports.ledger import Committed, Ledger, RecoveryState
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.runtime.call_thread import CallThread
from wsaios.scheduler.runtime.commit_pipeline import CommitPipeline, PendingCommit, reports_in
from wsaios.scheduler.runtime.inbox import Inbox
from wsaios.scheduler.runtime.lease import Lease
from wsaios.scheduler.runtime.ledger_jobs import LedgerJobs
from wsaios.scheduler.runtime.linger import Linger
from wsaios.scheduler.runtime.log import Log
from wsaios.scheduler.runtime.recovery import (
    CoreFactory,
    Recovery,
)
from wsaios.scheduler.runtime.state_watchers import StateWatchers
from wsaios.scheduler.runtime.waiters import Waiters

_FETCH: Final = -1

T = TypeVar("T")


class Loop:
    """One owner at work: what comes in during a commit is stepped meanwhile, and the next commit has all of it.

    After a commit that asked the ledger what only it knows, the answer is heard before anything else is stepped.
    """

    def __init__(
        self,
        ledger: Ledger,
        engine: Engine,
        clock: Clock,
        build: CoreFactory,
        *,
        log: Log,
        failpoint: Failpoint = nothing,
        state_watchers: StateWatchers | None = None,
    ) -> None:
        """`build(opening, died)` makes a core from what the ledger says."""
        self.name = ledger.name
        self._ledger = ledger
        self._engine = engine
        self._clock = clock
        self._build = build
        self._log = log
        self._failpoint = failpoint
        self._state_watchers = state_watchers
        self._thread = CallThread("wsaios-ledger")
        self._inbox = Inbox()
        self._waker: asyncio.Future[None] | None = None
        self._driver: asyncio.Task[None] | None = None
        self._lease: Lease | None = None
        self._lost: Exception | None = None
        self._stopping = False
        self._room: list[asyncio.Future[None]] = []
        self.core: Core | None = None
        self.watch = Waiters()
        self.pending_rows = 0
        self.pending_bytes = 0
        self._deaf = False
        self._answers: list[Committed] = []
        self._again = True
        self._kept_back = False
        self._unsent: list[Work] = []
        self._wake_us: int | None = None
        self._home: asyncio.AbstractEventLoop | None = None
        self._home_thread = 0
        self._recovery = Recovery(ledger, self._thread, clock, build, log)
        self._pipeline = CommitPipeline(ledger.name, self._thread, self._wake)
        self._next = self._landed = PendingCommit()
        self._linger = Linger(self.watch, self._wake)
        self._ledger_jobs = LedgerJobs(self._thread)
        self.ended: BaseException | None = None
        self._over = asyncio.Event()

    async def start(self, who: str, *, first: Sequence[Event] = ()) -> RecoveryState:
        """Own the ledger, recover, and begin; `first` are events of the very first step. Also again after `stop`.

        Raises:
            LedgerOwned, LedgerTooNew, LedgerBroken, LedgerUnavailable: nothing was started.
        """
        self._home, self._home_thread = asyncio.get_running_loop(), threading.get_ident()
        self._thread.start()
        try:
            opening = await self._thread.call(self._ledger.open, self._clock.now_us(), who)
        except BaseException:
            self._thread.stop()
            raise
        self._forget()
        self._stopping, self.ended = False, None
        self._recovery.succeeded()
        self._over.clear()
        self.core = self._build(opening, died=True)
        self._inbox.put_first([*first, *self._recovery.settings()])
        await self._engine.start(self._sink)
        self._driver = asyncio.get_running_loop().create_task(self._drive(), name="wsaios-driver")
        if self._ledger.lease_s:
            self._lease = Lease(self._ledger, self._begin_less, self._lose, self._log.warning)
            self._lease.start()
        return opening

    def post(self, event: Event, rows: int = 0, size_bytes: int = 0) -> None:
        """Hand an event to the next step; rows and bytes count until their commit."""
        if rows:
            self.pending_rows += rows
            self.pending_bytes += size_bytes
        self._inbox.post(event, rows, size_bytes)
        if not self._deaf and not self._gathers():
            self._wake()

    def will_end(self, number: int) -> bool:
        """Whether the end of this task is known, or is still to come, and will be told to `watch`."""
        core = self.core
        if core is None:
            return False
        return number in core.table.tasks or number in core.table.ended_now or self._pipeline.ends(number)

    def wake(self) -> None:
        """Have a step taken soon; safe from any thread."""
        loop = self._home
        if loop is None or self._driver is None:
            return
        if threading.get_ident() == self._home_thread:
            self.post(Barrier(None))
        else:
            loop.call_soon_threadsafe(self.post, Barrier(None))

    async def room(self) -> None:
        """Wait until the next commit has made room."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._room.append(future)
        await future

    async def upkeep(self, function: Callable[..., T], *arguments: object) -> T:
        """Run a call on the ledger's own thread, between two steps of which the second hears no answer.

        So what the call removes is nothing that a step was just told of.

        Raises:
            NotRunning: the loop ended before.
        """
        if not self.running():
            raise self.not_running()
        done = self._ledger_jobs.add(function, arguments)
        self._wake()
        return await done

    def rebuilding(self) -> bool:
        """Whether the core was thrown away and another one is to come."""
        return self.core is None and self.running()

    def running(self) -> bool:
        """Whether events are taken."""
        return self._driver is not None and not self._driver.done() and not self._stopping

    def not_running(self) -> NotRunning:
        """What to raise when it takes no events."""
        return NotRunning(reason="" if self.ended is None else str(self.ended), stopped=self._stopping)

    async def over(self) -> BaseException:
        """Return when it has ended by itself, with the reason."""
        await self._over.wait()
        assert self.ended is not None
        return self.ended

    async def stop(self) -> None:
        """Commit what came in, end the engine, release the ledger. Safe to call twice."""
        if self._driver is None:
            return
        self._stopping = True
        self._wake()
        await asyncio.gather(self._driver, return_exceptions=True)
        if self._lease is not None:
            self._lease.stop()
        await self._engine.stop()
        self._refuse_all(self.not_running())
        await asyncio.gather(self._thread.call(self._ledger.close), return_exceptions=True)
        self._thread.stop()
        self._driver = None
        if self.ended is None:
            self._recovery.forget()

    def _wake(self) -> None:
        waker, self._waker = self._waker, None
        if waker is not None and not waker.done():
            waker.set_result(None)

    def _sink(self, reports: Sequence[Report]) -> "asyncio.Future[Any]":
        # Not a coroutine: the reports must be in the inbox before whatever is posted next, such as Recall.
        self._failpoint("driver.on_report")
        done: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        done.add_done_callback(lambda future: future.cancelled() or future.exception())
        self.post(Reported(done, list(reports)))
        return done

    async def _still_owns(self) -> bool:
        """Whether this owner still is one; when not, or when nobody knows, the next turn deals with it."""
        self._begin_less()
        try:
            await self._thread.call(self._ledger.renew)
        except (Fenced, LedgerUnavailable) as error:
            self._lose(error)
            return False
        return True

    def _lose(self, error: Exception) -> None:
        self._lost = self._lost or error
        self._wake()

    def _begin_less(self) -> None:
        """Begin nothing that was handed out ahead when another owner may have begun it."""
        if not self._ledger.holds():
            self._engine.recall()

    async def _drive(self) -> None:
        try:
            while await self._turn():
                pass
        except Fenced as error:
            self._log.error("another owner took the ledger; this one stands down", reason=str(error))
            self._end(error)
        except Exception as error:  # noqa: BLE001  # the driver must tell those who wait, whatever it was
            self._log.error("the scheduler stopped", reason=f"{type(error).__name__}: {error}")
            self._end(error)
        except asyncio.CancelledError:
            self._end(RuntimeError("its task was cancelled, as by a program that cancels all that it finds"))
            raise
        except KeyboardInterrupt:
            # What it was doing is half done, and only the ledger knows what of it counts.
            self._end(RuntimeError("it was interrupted in the middle of a step; stop it, and make a new Scheduler"))
            raise

    async def _turn(self) -> bool:
        """Whatever can be done now: land, take, launch, let go, wait; False when all is done and it should stop."""
        landed = None
        try:
            landed = self._land()
            if self._ledger_jobs and self._quiet():
                await self._ledger_jobs.do()
            if self._may_take():
                self._take()
            if self._may_launch():
                self._launch()
        except Fenced:
            raise
        except Exception as error:  # noqa: BLE001  # after any failure the core is rebuilt from the ledger
            if landed is not None:
                await self._let_go(landed)
            await self._recover(error)
            return True
        if landed is not None:
            await self._let_go(landed)
        return await self._wait()

    def _land(self) -> PendingCommit | None:
        """The commit that came back, if one did.

        Raises:
            Fenced, Exception: it failed, or nobody knows, or the lease is lost.
        """
        lost, self._lost = self._lost, None
        if lost is not None:
            raise lost
        pending = self._pipeline.landed()
        if pending is None:
            return None
        self._landed, told = pending, None if pending.told is None else pending.told.result()
        self._pipeline.leave()
        self._settle(pending, told)
        return pending

    def _settle(self, pending: PendingCommit, told: Committed | None) -> None:
        assert self.core is not None
        if not pending.effects.again:
            self._recovery.succeeded()
        self._failpoint("driver.after_commit")
        self.core.committed(pending.effects)
        if pending.effects.again:
            assert told is not None
            self._answers.append(told)
            self._again = True
        self._unload(pending)

    def _unload(self, pending: PendingCommit) -> None:
        """Its rows count no longer: they are committed, or refused."""
        self.pending_rows -= pending.rows
        self.pending_bytes -= pending.size_bytes
        self._make_room()

    def _quiet(self) -> bool:
        """Whether nothing is on its way, being made, or told and not heard yet."""
        return self._pipeline.empty() and not self._answers and not self._drafting()

    def _must_turn(self) -> bool:
        """Whether there is something to do beside taking events and launching commits."""
        return self._lost is not None or bool(self._ledger_jobs and self._quiet())

    def _may_take(self) -> bool:
        """Whether there is something to step for, and nothing on its way that a step must hear first."""
        if not self._pipeline.empty() and (self._ledger_jobs or self._pipeline.closed()):
            return False
        return self._again or self._due() or (bool(self._inbox) and self._next.room_bytes > 0 and not self._gathers())

    def _gathers(self) -> bool:
        """Whether little came in while a commit is on its way: all of it is stepped for at once, when that lands."""
        return not self._pipeline.empty() and self._pipeline.landed() is None and self._inbox.few()

    def _may_launch(self) -> bool:
        core = self.core
        if core is None or not core.drafting or not self._pipeline.open_for(core.size):
            return False
        return self._stopping or bool(self._ledger_jobs) or not self._linger.holds(self._next.events, core.table)

    def _due(self) -> bool:
        wake_us = self._wake_us
        return wake_us is not None and wake_us <= self._clock.now_us()

    def _drafting(self) -> bool:
        return self.core is not None and self.core.drafting

    def _take(self) -> None:
        core, pending = self.core, self._next
        assert core is not None
        events = [] if self._keeps_back() else self._inbox.take_some(pending, core.executor.slots.taken(), core.backlog)
        self._recovery.remember(events)
        pending.events += events
        rows, size = self._inbox.counted()
        pending.rows += rows
        pending.size_bytes += size
        answers, self._answers, self._again = self._answers, [], False
        now_us = self._clock.now_us()
        for answer in answers[:-1]:
            core.take((), now_us, answer)
        core.take(events, now_us, answers[-1] if answers else None)
        if answers:
            # Only now: what cannot be heard fails every time.
            self._recovery.succeeded()
        if self._state_watchers is not None:
            pending.calls += self._state_watchers.take()
        wake_us = core.wake_us()
        # A time that is over even now waits for what the commit asks.
        self._wake_us = None if wake_us is None or wake_us <= now_us else wake_us

    def _keeps_back(self) -> bool:
        """Whether what came in waits, so that a chore finds a moment: every other time, so that neither waits long."""
        self._kept_back = bool(self._ledger_jobs and self._answers) and not self._kept_back
        return self._kept_back

    def _launch(self) -> None:
        """Send the commit of what was taken on its way; a step with nothing to write only lets go."""
        core, pending = self.core, self._next
        assert core is not None
        pending.effects = effects = core.finish()
        self._wake_us = effects.wake_us
        commit, write = effects.commit, None
        if commit.writes() or commit.questions or commit.fetch:
            write = self._ledger.prepare(commit)
        core.handed(effects)
        self._next = PendingCommit()
        self._pipeline.launch(pending, write)

    async def _let_go(self, pending: PendingCommit) -> None:
        effects = pending.effects
        for reply in effects.replies:
            _answer(reply.token, reply.value, reply.error)
        self._failpoint("driver.after_acknowledge")
        # Before anything begins: a call may end the process at once.
        for message, fields in effects.warnings:
            self._log.warning(message, **fields)
        self._steer(effects)
        if effects.works:
            self._failpoint("driver.before_dispatch")
            # After a long pause another owner may have started the same work: then the core will be thrown away.
            if self._ledger.holds() or await self._still_owns():
                await self._dispatch(effects.works, None if pending.told is None else pending.told.result())
            else:
                self._unsent += effects.works
            self._failpoint("driver.after_dispatch")
        if effects.preempts:
            # Calls that have only just left may be among them.
            self._engine.preempt(effects.preempts)
        if effects.recalls:
            # Also what was decided before the pause, and left with it.
            self._engine.recall()
        if effects.closed:
            self.watch.closed(effects.closed)
        if effects.batches or effects.runs or effects.begun:
            self.watch.finished([*effects.batches, *effects.runs], effects.begun)
        if self._state_watchers is not None:
            self._state_watchers.deliver(pending.calls)

    def _steer(self, effects: Effects) -> None:
        """Tell the engine what becomes of calls that it has."""
        if effects.cancels:
            self._engine.cancel(effects.cancels)
        if effects.resumes:
            self._engine.resume(effects.resumes)

    async def _dispatch(self, works: list[Work], told: Committed | None) -> None:
        if told is not None and told.payloads:
            _fill(works, told)
        receipts = await self._engine.submit(works)
        for work, receipt in zip(works, receipts, strict=True):
            if receipt == Receipt.REJECTED:
                failure = Failure("Rejected", f"the engine has no handler {work.handler!r} or no lane {work.lane!r}")
                reports: list[Report] = [
                    Ended(attempt.task, attempt.fence, Verdict.FAILED, failure=failure) for attempt in work.attempts
                ]
                self.post(Reported(None, reports))

    async def _recover(self, error: Exception) -> None:
        """A step or a commit failed: what is on its way may still land; what was taken since is lost with the core.

        Raises:
            Fenced, Exception: there is no going on.
        """
        self._begin_less()
        lost: list[PendingCommit] = []
        while (pending := self._pipeline.leave()) is not None:
            try:
                told = None if pending.told is None else await pending.told
            except Fenced:
                raise
            except Exception:  # noqa: BLE001  # of several that failed the first one is told
                lost.append(pending)
            else:
                self._settle(pending, told)
                await self._let_go(pending)
        await self._rebuild([*lost, self._next], error)

    async def _rebuild(self, lost: list[PendingCommit], error: Exception) -> None:
        """Throw the core away and make another from what the ledger says; what the engine runs goes on.

        Those who waited are told that nobody knows.
        """
        self._log.error("the core is rebuilt from the ledger", reason=f"{type(error).__name__}: {error}")
        core, self.core = self.core, None
        reason = Unacknowledged(str(error))
        events = [event for pending in lost for event in pending.events]
        self._refuse(events, reason)
        if core is not None:
            for token in core.unanswered():
                _answer(token, None, reason)
        self.core = await self._recovery.rebuild(error, lambda: self._stopping)
        heard = reports_in(events)
        if core is not None:
            coming = [*heard, *self._inbox.reports()]
            self.core.inherit(core, [pending.effects for pending in lost], reports=coming, unsent=self._unsent)
        self._forget()
        # The change that a watcher is told of is written again.
        self._next.calls = [call for pending in lost for call in pending.calls]
        # Who yielded was given its place in line, and keeps it.
        again = Reported(None, [report for report in heard if type(report) is not Yielded])
        self._inbox.put_first([*self._recovery.settings(), again])
        for pending in lost:
            self._unload(pending)
        self.watch.missed()

    def _forget(self) -> None:
        """What belonged to the core before belongs to nobody now."""
        self._unsent, self._answers, self._again, self._wake_us, self._lost = [], [], True, None, None
        self._pipeline, self._next = CommitPipeline(self._ledger.name, self._thread, self._wake), PendingCommit()

    def _refuse(self, events: Sequence[Event], error: WsaiosError) -> None:
        for event in events:
            _answer(getattr(event, "token", None), None, error)

    def _refuse_all(self, error: WsaiosError) -> None:
        self._refuse(self._inbox.take(), error)
        for token in self.core.unanswered() if self.core is not None else ():
            _answer(token, None, error)
        self._ledger_jobs.refuse(error)
        self.watch.fail(error)
        self.pending_rows = self.pending_bytes = 0
        self._inbox.counted()
        self._make_room()

    def _end(self, error: BaseException) -> None:
        self.ended = error
        if self._lease is not None:
            self._lease.stop()
        # Another owner may begin it meanwhile.
        self._engine.recall()
        self._over.set()
        self._stopping = True
        reason = Unacknowledged(str(error))
        self._refuse([*self._landed.events, *self._next.events], reason)
        for token in self.core.unanswered() if self.core is not None else ():
            _answer(token, None, reason)
        self._refuse_all(error if isinstance(error, WsaiosError) else self.not_running())

    def _make_room(self) -> None:
        waiting, self._room = self._room, []
        for future in waiting:
            if not future.done():
                future.set_result(None)

    async def _wait(self) -> bool:
        """Wait until there is something to do; False: there never will be, for it is to stop."""
        pipeline = self._pipeline
        if pipeline.landed() is not None or self._may_take() or self._may_launch() or self._must_turn():
            # Those who were just told may have more to say.
            await asyncio.sleep(0)
            return True
        if pipeline.empty() and self._stopping:
            return False
        loop = asyncio.get_running_loop()
        self._waker = waker = loop.create_future()
        # What comes in meanwhile need not wake anyone when nothing may be taken.
        self._deaf = not pipeline.empty() and (bool(self._ledger_jobs) or pipeline.closed())
        timer = None
        if self._wake_us is not None and not self._deaf:
            timer = loop.call_later(max(0, self._wake_us - self._clock.now_us()) / 1e6, self._wake)
        await waker
        if timer is not None:
            timer.cancel()
        return True


def _fill(works: list[Work], told: Committed) -> None:
    """Give attempts the arguments that the ledger was asked for."""
    payloads, saved = told.payloads, told.saved
    for work in works:
        for attempt in work.attempts:
            if attempt.codec == _FETCH:
                payload = payloads[attempt.task]
                attempt.codec, attempt.payload = payload.codec, payload.data
                if saved and (kept := saved.get(attempt.task)) is not None:
                    attempt.saved = kept.data


def _answer(token: Token, value: object, error: Exception | None) -> None:
    if token is None or token.done():
        return
    if error is None:
        token.set_result(value)
    else:
        token.set_exception(error)
