"""Runs that are stopped, whose input changes, and that share a ledger with other work."""

import asyncio

import pytest

from tests.unit.batches.bench import Bench, Listener
from wsaios import Limit, Rate, Scheduler
from wsaios.batches.hosts import driver
from wsaios.batches.hosts.driver import BatchDriver
from wsaios.batches.results.error_counts import ErrorCount
from wsaios.batches.run.file_run import BatchRun
from wsaios.kernel.errors import InputError, LedgerUnavailable, NotPossible
from wsaios.ledger.sqlite.ledger import SqliteLedger
from wsaios.scheduler.runtime import recovery
from wsaios.sdk.client.client import AsyncClient


async def states(bench: Bench) -> list[str]:
    async with AsyncClient(bench.ledger) as client:
        return [each.state for each in await client.tasks()]


async def test_a_listener_is_notified_of_every_phase(bench: Bench) -> None:
    listener = Listener()
    summary = await bench.run(bench.plan("picky"), listener)
    assert listener.phases == [("accept", 3), ("run", 3), ("write", 3)]
    assert (summary.rows, summary.succeeded, summary.failed, summary.ran, summary.unsuccessful) == (3, 2, 1, 3, 1)
    assert listener.last == (3, 1)
    assert summary.errors == str(bench.folder / "r.errors.jsonl")


async def test_a_finished_batch_is_only_compared(bench: Bench) -> None:
    await bench.run(bench.plan())
    listener = Listener()
    summary = await bench.run(bench.plan(), listener)
    assert (listener.phases, summary.ran, len(bench.calls)) == ([("write", 3)], 0, 3)


async def test_where_nothing_ends_for_a_while_it_says_what_the_rows_wait_for(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(driver, "STALL_S", 0.1)
    listener = Listener()
    listener.on_note = lambda _: (bench.folder / "ready").touch()
    assert (await bench.run(bench.plan("busy"), listener)).succeeded == 3
    assert "rows are waiting for a retry; the next one: the handler asked to be called again" in listener.notes[0]


async def test_a_row_that_waits_for_an_event_says_how_to_send_it(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(driver, "STALL_S", 0.1)
    listener = Listener()
    run = BatchRun(bench.plan("gated"), listener, ledger=bench.ledger)
    listener.on_note = lambda text: run.stop() if "'approve'" in text else None
    await run.go()
    assert "to send it: wsaios task signal task_" in listener.notes[-1]


async def test_stored_limits_are_reported_with_the_options_that_they_override(bench: Bench) -> None:
    async with AsyncClient(bench.ledger) as client:
        await client.limit(
            Limit("handler:rows_of_test:shout", rates={"requests": Rate(500, 3600)}), Limit("tenant:*", {"tasks": 7})
        )
    listener = Listener()
    assert (await bench.run(bench.plan(rate="100/s", running=5), listener)).succeeded == 3
    first, second = listener.notes
    assert "limits handler:rows_of_test:shout to 500 requests in 60 min; this overrides rate (" in first
    assert "limits tenant:default to 7 tasks at a time (`wsaios limit remove 'tenant:*' --ledger " in second


@pytest.fixture
async def held_up(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> str:
    """What a run says that was stopped after one of its rows, because a limit let no other begin."""
    monkeypatch.setattr(driver, "STALL_S", 0.1)
    limit = Limit("handler:rows_of_test:shout", rates={"requests": Rate(1, 3600)})
    async with AsyncClient(bench.ledger) as client:
        await client.limit(limit)
        listener = Listener()
        run = BatchRun(bench.plan(), listener, ledger=bench.ledger)
        listener.on_note = lambda text: run.stop() if "nothing is running" in text else None
        assert (await run.go()).succeeded == 1
        await client.limit(Limit(limit.on))
    return listener.notes[-1]


def test_where_a_limit_lets_nothing_run_it_says_which(held_up: str) -> None:
    assert "is ready: limit 'handler:rows_of_test:shout'" in held_up


@pytest.mark.usefixtures("held_up")
async def test_a_batch_with_a_paused_row_says_how_to_resume_it(bench: Bench) -> None:
    async with AsyncClient(bench.ledger) as client:
        row = (await client.tasks(["ready"]))[-1].id
        await client.pause(row)
        with pytest.raises(NotPossible, match=f"wsaios task resume {row} --ledger .*work.db"):
            await bench.run(bench.plan())
        await client.resume(row)
    assert (await bench.run(bench.plan())).succeeded == 3


async def test_a_stop_while_rows_are_admitted_leaves_none_of_them(bench: Bench) -> None:
    listener = Listener()
    run = BatchRun(bench.plan(), listener, ledger=bench.ledger)
    listener.at["accept"] = run.stop
    summary = await run.go()
    assert (summary.id, summary.finished, summary.ran, bench.calls) == (None, False, 0, [])
    assert await states(bench) == []
    assert (await bench.run(bench.plan())).succeeded == 3


async def test_a_run_stopped_before_it_began_admits_nothing(bench: Bench) -> None:
    run = BatchRun(bench.plan(), Listener(), ledger=bench.ledger)
    run.stop()
    summary = await run.go()
    assert (summary.id, summary.finished, await states(bench)) == (None, False, [])


async def test_stopped_while_files_are_written_they_are_not_there_and_the_next_run_writes_them(bench: Bench) -> None:
    listener = Listener()
    run = BatchRun(bench.plan(), listener, ledger=bench.ledger)
    listener.at["write"] = run.stop
    summary = await run.go()
    assert (summary.finished, summary.succeeded, bench.out.exists()) == (False, 3, False)
    again = await bench.run(bench.plan())
    assert (again.finished, again.ran, bench.out.exists()) == (True, 0, True)


async def test_an_input_that_changes_while_it_is_admitted_is_refused_and_nothing_is_left(bench: Bench) -> None:
    plan = bench.plan()
    with pytest.raises(InputError, match="changed while the batch ran"):
        await bench.run(plan, Listener(accept=lambda: bench.texts("a", "b", "d")))
    assert (await states(bench), bench.calls, bench.out.exists()) == ([], [], False)
    assert (await bench.run(bench.plan())).succeeded == 3


async def test_an_input_that_changes_while_it_runs_is_refused_and_nothing_is_lost(bench: Bench) -> None:
    plan = bench.plan()
    with pytest.raises(InputError, match="restore it and run again"):
        await bench.run(plan, Listener(run=lambda: bench.texts("a", "b", "d")))
    assert not bench.out.exists()
    bench.texts("a", "b", "c")
    summary = await bench.run(bench.plan())
    assert (summary.succeeded, summary.ran, len(bench.calls)) == (3, 0, 3)


async def test_other_tasks_of_the_same_handler_are_left_alone(bench: Bench) -> None:
    async with AsyncClient(bench.ledger) as client:
        task = await client.submit("rows_of_test:shout", {"text": "not mine"}, priority=100)
        summary = await bench.run(bench.plan())
        assert (await task.status()).state == "ready"
    assert (summary.succeeded, sorted(bench.calls)) == (3, ["a", "b", "c"])


async def test_goals_of_the_ledger_are_not_pursued(bench: Bench) -> None:
    async with Scheduler(bench.ledger) as scheduler:
        scheduler.goals.add("wait", 5)
        scheduler.optimizer.init([{"actions": ["rows_of_test:shout"]}])
    before = len(await states(bench))
    assert (await bench.run(bench.plan())).succeeded == 3
    assert len(await states(bench)) == before + 3


async def test_rows_of_a_finished_batch_are_kept_beyond_any_retention_time(bench: Bench) -> None:
    await bench.run(bench.plan())
    async with AsyncClient(bench.ledger) as client:
        (view,) = await client.batches()
    assert (view.keep, view.finished) == (True, True)


@pytest.mark.parametrize("target", ["all", "lane:default"])
async def test_a_ledger_whose_work_is_paused_says_how_to_go_on(bench: Bench, target: str) -> None:
    async with Scheduler(bench.ledger) as scheduler:
        await scheduler.pause(target)
    with pytest.raises(NotPossible, match=rf"paused; .*resume\('{target}'\)"):
        await bench.run(bench.plan())
    async with Scheduler(bench.ledger) as scheduler:
        await scheduler.resume(target)
    assert (await bench.run(bench.plan())).succeeded == 3


async def test_a_stopped_run_names_the_errors_so_far(bench: Bench) -> None:
    listener = Listener()
    run = BatchRun(bench.plan("picky"), listener, ledger=bench.ledger)
    listener.at["write"] = run.stop
    summary = await run.go()
    assert (summary.finished, summary.top_errors) == (False, (ErrorCount("ValueError", "b", 1),))


@pytest.mark.parametrize("progress_is_read", [True, False])
async def test_the_summary_counts_no_row_whose_commit_failed(bench, monkeypatch, progress_is_read) -> None:
    if not progress_is_read:
        monkeypatch.setattr(BatchDriver, "_poll", lambda *_: asyncio.Event().wait())
    run = BatchRun(bench.plan(), Listener(), ledger=bench.ledger, grace_s=0.1)
    prepare = SqliteLedger.prepare

    def no_space() -> None:
        raise LedgerUnavailable(bench.ledger, "the disk is full")

    def fail_outcomes(ledger, commit):
        if not commit.ended:
            return prepare(ledger, commit)
        run.stop()
        return no_space

    monkeypatch.setattr(SqliteLedger, "prepare", fail_outcomes)
    monkeypatch.setattr(recovery, "_REBUILD_WAITS_S", (0.0,) * 6)
    summary = await run.go()
    assert bench.calls
    assert (summary.finished, summary.succeeded, summary.ran) == (False, 0, 0)
