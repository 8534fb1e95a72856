"""A ledger that fails under a live scheduler: callers are told, nothing is lost, the core is built anew."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable

import pytest

from tests.integration.sdk.embedded.commit_faults import Faults
from tests.integration.sdk.embedded.conftest import Gate
from tests.polling import eventually
from wsaios import AsyncClient, Context, Scheduler, errors
from wsaios.kernel.ports.ledger import Commit, Committed, RecoveryState
from wsaios.kernel.tasks.task import Delivery


@pytest.mark.parametrize("applied", [False, True])
async def test_a_failed_commit_raises_and_the_next_call_works(scheduler: Scheduler, applied: bool) -> None:
    scheduler.add_handler("one", lambda: 1)
    async with scheduler:
        faults = Faults(scheduler)
        faults.break_next(lambda batch: bool(batch.accepted), applied=applied)
        with pytest.raises(errors.Unacknowledged, match="disk"):
            await scheduler.submit("one", idempotency_key="k")
        task = await scheduler.submit("one", idempotency_key="k")
        assert await task.result(timeout_s=10) == 1
        totals = await scheduler._wiring.reads.totals()  # noqa: SLF001  # what the ledger itself counts
    assert faults.hit == 1
    assert sum(totals.ended.values()) == 1


@pytest.mark.parametrize("applied", [False, True])
@pytest.mark.parametrize("row", [0, 1, 6000])
async def test_a_batch_whose_ledger_goes_away_while_its_rows_are_read_is_to_be_submitted_again(
    scheduler: Scheduler, applied: bool, row: int
) -> None:
    scheduler.add_handler("one", lambda n: n)
    async with scheduler:
        faults = Faults(scheduler)

        def fail() -> None:
            faults.break_next(lambda batch: bool(batch.batches), applied=applied)

        async def rows() -> AsyncIterator[dict[str, int]]:
            for n in range(1, 9001):
                if n == row:
                    fail()
                yield {"n": n}

        if not row:
            # Before the batch is begun.
            fail()
        with pytest.raises(errors.Interrupted, match="no row was accepted, so submit the batch again"):
            await scheduler.submit_many("one", rows())
        batch = await scheduler.submit_many("one", [{"n": n} for n in range(5)])
        assert (await batch.wait(timeout_s=20)).ended == {"succeeded": 5}
        totals = await scheduler._wiring.reads.totals()  # noqa: SLF001  # what the ledger itself counts
    assert sum(totals.ended.values()) == 5


@pytest.mark.parametrize("applied", [False, True])
@pytest.mark.parametrize("delivery", ["at_least_once", "at_most_once"])
async def test_an_outcome_whose_commit_failed_is_written_with_the_next_one(
    scheduler: Scheduler, applied: bool, delivery: Delivery
) -> None:
    ran: list[int] = []

    def count() -> int:
        ran.append(1)
        return len(ran)

    scheduler.add_handler("count", count)
    async with scheduler:
        faults = Faults(scheduler)
        faults.break_next(lambda batch: bool(batch.ended), applied=applied)
        task = await scheduler.submit("count", delivery=delivery)
        result = await task.result(timeout_s=10)
        status = await task.status()
    assert faults.hit == 1
    assert (result, status.state, status.attempt, len(ran)) == (1, "succeeded", 1, 1)


async def test_what_runs_continues_when_the_core_is_rebuilt(scheduler: Scheduler) -> None:
    gate = Gate()
    scheduler.add_handler("gate", gate)
    async with scheduler:
        faults = Faults(scheduler)
        tasks = [await scheduler.submit("gate", {"name": 1}, delivery="at_most_once")]
        tasks.append(await scheduler.submit("gate", {"name": 2}))
        await gate.seen(2)
        for applied in (False, True):
            faults.break_next(lambda batch: bool(batch.accepted), applied=applied)
            with pytest.raises(errors.Unacknowledged):
                await scheduler.submit("gate", {"name": 3})
        gate.open()
        for task in tasks:
            await task.result(timeout_s=10)
            assert [line.to_state for line in await task.history()] == ["ready", "running", "succeeded"]
    assert faults.hit == 2
    assert [gate.came.count(name) for name in (1, 2)] == [1, 1]


async def test_what_runs_is_not_started_again_when_a_renewal_of_the_lease_fails(scheduler: Scheduler) -> None:
    gate = Gate()
    scheduler.add_handler("gate", gate)
    async with scheduler:
        task = await scheduler.submit("gate", {"name": 1}, delivery="at_most_once")
        await gate.seen(1)
        parts = scheduler._wiring  # noqa: SLF001  # the fault is put where only the driver calls
        renew, renewals = parts.ledger.renew, iter([errors.LedgerUnavailable(parts.ledger.name, "the line was cut")])

        def broken() -> None:
            for error in renewals:
                raise error
            renew()

        parts.ledger.renew = broken  # type: ignore[method-assign]  # a fault between driver and ledger
        assert not await parts.loop._still_owns()  # noqa: SLF001  # what is done every third of a lease
        await scheduler.flush()
        gate.open()
        assert await task.result(timeout_s=10) == 1
        assert [line.to_state for line in await task.history()] == ["ready", "running", "succeeded"]
    assert gate.came == [1]


@pytest.mark.parametrize("applied", [False, True])
async def test_a_cancel_whose_commit_failed_ends_what_runs_if_it_was_written_after_all(
    scheduler: Scheduler, applied: bool
) -> None:
    ended: list[str] = []
    began, go = asyncio.Event(), asyncio.Event()

    @scheduler.handler("waits")
    async def waits() -> None:
        began.set()
        try:
            await go.wait()
            ended.append("by itself")
        except asyncio.CancelledError:
            ended.append("cancelled")
            raise

    async with scheduler:
        faults = Faults(scheduler)
        task = await scheduler.submit("waits")
        await began.wait()
        faults.break_next(lambda batch: bool(batch.ended), applied=applied)
        with pytest.raises(errors.Unacknowledged):
            await scheduler.cancel(task.id)
        await scheduler.flush()
        if applied:
            await eventually(lambda: ended)
        go.set()
        await asyncio.wait([asyncio.ensure_future(task.result(timeout_s=10))])
        status = await task.status()
    assert (status.state, ended) == (("cancelled", ["cancelled"]) if applied else ("succeeded", ["by itself"]))


async def test_a_suspended_call_keeps_its_position_when_the_core_is_rebuilt(url: str) -> None:
    scheduler, gate = Scheduler(url, lanes={"default": 1}, grace_s=5), Gate()
    scheduler.add_handler("gate", gate)
    pieces: list[int] = []
    over, began = asyncio.Event(), asyncio.Event()

    @scheduler.handler("long", preemptible=True)
    async def long(context: Context) -> int:
        began.set()
        while not over.is_set():
            await asyncio.sleep(0.001)
            await context.checkpoint()
            pieces.append(1)
        return len(pieces)

    async with scheduler:
        faults = Faults(scheduler)
        bulk = await scheduler.submit("long", priority=-60)
        await began.wait()
        urgent = await scheduler.submit("gate", {"name": 1}, priority=60)
        await gate.seen(1)
        faults.break_next(lambda batch: bool(batch.accepted), applied=False)
        with pytest.raises(errors.Unacknowledged):
            await scheduler.submit("gate", {"name": 2})
        await scheduler.flush()
        before = len(pieces)
        later = await scheduler.submit("gate", {"name": 3}, priority=60)
        gate.open()
        await asyncio.gather(urgent.result(timeout_s=10), later.result(timeout_s=10))
        await eventually(lambda: len(pieces) > before + 1)
        over.set()
        assert await bulk.result(timeout_s=10) == len(pieces)
        assert [line.to_state for line in await bulk.history()] == ["ready", "running", "succeeded"]
        core = scheduler._wiring.loop.core  # noqa: SLF001  # nothing leaks
        assert core is not None
        assert not core.executor.slots.taken()


async def test_what_was_sent_behind_a_failed_commit_is_not_written(scheduler: Scheduler) -> None:
    async with scheduler:
        await scheduler.submit("unknown")  # Without its shard, the ledger would refuse the second commit anyway.
        faults = Faults(scheduler)
        faults.fails.clear()
        faults.break_next(lambda batch: bool(batch.accepted), applied=False)
        first = [asyncio.ensure_future(scheduler.submit("unknown")) for _ in range(200)]
        await faults.reached.wait()
        second = [asyncio.ensure_future(scheduler.submit("unknown")) for _ in range(200)]

        def watch_without_breaking(commit):
            if commit.accepted:
                faults.reached.set()
            return False

        # The second commit would succeed if it ran.
        faults.break_next(watch_without_breaking, applied=False)
        await faults.reached.wait()
        faults.fails.set()
        answers = await asyncio.gather(*first, *second, return_exceptions=True)
        totals = await scheduler._wiring.reads.totals()  # noqa: SLF001  # what the ledger itself counts
    assert {type(answer) for answer in answers} == {errors.Unacknowledged}
    assert sum(totals.live.values()) == 1


async def test_a_rebuilt_core_keeps_slots_that_the_engine_still_fills(url: str) -> None:
    scheduler = Scheduler(url, lanes={"thread": 1}, grace_s=5)
    started, go = threading.Semaphore(0), threading.Event()
    inside = 0
    most = 0
    lock = threading.Lock()

    def work() -> None:
        nonlocal inside, most
        with lock:
            inside += 1
            most = max(most, inside)
        started.release()
        go.wait(10)
        with lock:
            inside -= 1

    scheduler.add_handler("work", work)
    scheduler.add_handler("other", lambda: 1, lane="thread")
    async with scheduler:
        faults = Faults(scheduler)
        first = await scheduler.submit("work")
        await asyncio.to_thread(started.acquire, timeout=10)
        faults.break_next(lambda batch: bool(batch.accepted), applied=False)
        with pytest.raises(errors.Unacknowledged):
            await scheduler.submit("other")
        second = await scheduler.submit("other")
        assert (await second.status()).state == "ready"
        go.set()
        await first.result(timeout_s=10)
        await second.result(timeout_s=10)
    assert faults.hit == 1
    assert most == 1


async def test_a_pause_of_the_whole_and_goals_survive_a_rebuild(scheduler: Scheduler) -> None:
    gate = Gate()
    scheduler.add_handler("gate", gate)
    async with scheduler:
        faults = Faults(scheduler)
        faults.break_next(lambda batch: any(fact[0] == "state" for fact in batch.facts), applied=False)
        await scheduler.pause("all")
        scheduler.state.set("kept", 1)
        with pytest.raises(errors.Unacknowledged):
            await scheduler.flush()
        await scheduler.flush()
        task = await scheduler.submit("gate")
        assert (await task.why()).waits_for == "pause"
    second = Scheduler(scheduler.url)
    async with second:
        assert second.state.get("kept") == 1


async def test_a_client_that_waits_for_a_full_disk_says_so(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr("wsaios.transport.unix.connection._LATE_S", 0.01)
    url = str(tmp_path / "ledger.db")
    async with Scheduler(url) as scheduler, AsyncClient(url) as client:
        waiting = await client.submit("absent")
        ledger = scheduler._wiring.ledger  # noqa: SLF001

        def refuse(*_):
            raise errors.LedgerUnavailable(ledger.name, "the disk is full")

        with monkeypatch.context() as full:
            full.setattr(ledger, "prepare", lambda _: refuse)
            full.setattr(ledger, "reopen", refuse)
            submitting = asyncio.ensure_future(client.submit("absent"))
            await eventually(lambda: "the disk is full" in caplog.text)
            assert "the disk is full" in (await client.why(waiting.id)).detail
        await submitting
    assert caplog.text.count("waiting until the scheduler can write") == 1


async def test_a_full_disk_is_waited_for_however_long_it_takes(
    scheduler: Scheduler, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("wsaios.scheduler.runtime.recovery._REBUILD_WAITS_S", (0.0,))
    monkeypatch.setattr("wsaios.scheduler.runtime.recovery._LONGEST_WAIT_S", 0.001)
    scheduler.add_handler("one", lambda: 1)
    async with scheduler:
        ledger = scheduler._wiring.ledger  # noqa: SLF001  # as above
        prepare, reopen = ledger.prepare, ledger.reopen
        full = errors.LedgerUnavailable(ledger.name, "the disk is full")
        commits, openings = [full] * 30, [full] * 30

        def write(batch: Commit) -> Callable[[], Committed]:
            def refused() -> Committed:
                raise commits.pop()

            return refused if commits else prepare(batch)

        def open_again(now_us: int) -> RecoveryState:
            if openings:
                raise openings.pop()
            return reopen(now_us)

        monkeypatch.setattr(ledger, "prepare", write)
        monkeypatch.setattr(ledger, "reopen", open_again)
        while commits:
            with pytest.raises(errors.Unacknowledged, match="full"):
                await scheduler.submit("one")
        assert not openings
        assert await (await scheduler.submit("one")).result(timeout_s=10) == 1


async def test_a_scheduler_that_keeps_failing_stops_and_gives_every_caller_the_cause(
    scheduler: Scheduler, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("wsaios.scheduler.runtime.recovery._REBUILD_WAITS_S", (0.0,))
    scheduler.add_handler("one", lambda: 1)
    async with scheduler:
        task, batch = await scheduler.submit("unknown"), await scheduler.submit_many("unknown", [{}])
        waiting = asyncio.ensure_future(task.result())
        await scheduler.flush()

        def broken(batch: Commit) -> None:
            raise ArithmeticError("a defect")

        monkeypatch.setattr(scheduler._wiring.ledger, "prepare", broken)  # noqa: SLF001  # as above
        for _ in range(6):
            with pytest.raises(errors.Unacknowledged):
                await scheduler.submit("one")
        for late in (waiting, scheduler.submit("one"), task.result(), batch.wait(), scheduler.limit()):
            with pytest.raises(errors.NotRunning, match="a defect"):
                await late
        with pytest.raises(ArithmeticError, match="a defect"):
            await scheduler.start()
