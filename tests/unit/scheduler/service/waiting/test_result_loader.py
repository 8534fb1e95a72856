"""Ends that are asked for together are looked up together, and what is on its way is not looked up at all."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from tests.doubles.ledger import SimLedger
from tests.unit.scheduler.core.cores import NOW_US, ended, new_core, submitted
from wsaios.kernel.errors import LedgerUnavailable, UnknownTask
from wsaios.kernel.tasks.task import HandlerSpec
from wsaios.scheduler.runtime.call_thread import CallThread
from wsaios.scheduler.runtime.commit_pipeline import CommitPipeline, PendingCommit
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.waiting.result_loader import ResultLoader


async def test_results_requested_in_one_turn_share_a_read_and_each_caller_gets_its_own() -> None:
    ledger, looks = SimLedger(), 0
    core = new_core(ledger, HandlerSpec("echo", "default"))
    first = core.step([submitted("a", "echo"), submitted("b", "nobody")], NOW_US)
    core.handed(first)
    ledger.commit(first.commit)
    second = core.step([ended(first)], NOW_US + 1)
    core.handed(second)
    ledger.commit(second.commit)
    (gone,), (live,) = ledger.tables.outcomes, ledger.tables.live

    async def read(question: Callable[..., Any], *given: object) -> Any:
        nonlocal looks
        looks += 1
        await asyncio.sleep(0)
        return question(*given)

    ends = ResultLoader(AsyncReads(ledger.reads(), read))
    told = await asyncio.gather(*map(ends.of, (gone, live, 5, gone)), return_exceptions=True)
    assert looks == 1
    assert told[1] is None
    assert isinstance(told[2], UnknownTask)
    for closed in (told[0], told[3]):
        assert not isinstance(closed, BaseException)
        assert closed is not None
        assert (closed.outcome.id, closed.result, closed.handler) == (gone, b"1", "echo")


async def test_a_failed_read_reaches_every_caller_and_is_retried_next_time() -> None:
    failures = iter([LedgerUnavailable("work.db", "the disk is gone")])

    async def read(*_: object) -> Any:
        for failure in failures:
            raise failure
        return [], []

    ends = ResultLoader(AsyncReads(SimLedger().reads(), read))
    told = await asyncio.gather(ends.of(1), ends.of(2), return_exceptions=True)
    assert [type(each) for each in told] == [LedgerUnavailable] * 2
    assert await ends.of(1) is None


@pytest.mark.parametrize("number, expected", [(7, True), (8, False)])
def test_an_outcome_is_pending_from_the_start_of_its_commit_until_its_effects_are_applied(
    number: int, *, expected: bool
) -> None:
    pipeline, pending = CommitPipeline("work.db", CallThread("never started"), lambda: None), PendingCommit()
    pending.effects.ended = {7: 6}
    assert not pipeline.has_outcome(number)
    pipeline.send(pending, None)
    assert pipeline.has_outcome(number) is expected
    pipeline.pop()
    assert not pipeline.has_outcome(number)
