"""Processes that handlers fork in a worker."""

from __future__ import annotations

import asyncio
import os
import select
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from tests.integration.engines.processes import forking, handlers
from tests.integration.engines.processes.lanes import appeared, gone, lane, lost
from tests.unit.engines.local.running import Running, running
from wsaios.kernel.ports.engine import Ended
from wsaios.kernel.tasks.task import LaneSpec


@asynccontextmanager
async def workers() -> AsyncIterator[Running]:
    async with running(lanes={"pool": LaneSpec("pool", 1, "process")}, grace_s=0.2) as served:
        for name in ("pool", "end", "bear", "bear_in_c"):
            served.handlers.add(name, getattr(forking, name), lane="pool")
        for name in ("die", "double"):
            served.handlers.add(name, getattr(handlers, name), lane="pool")
        yield served


async def test_a_handler_may_use_a_pool() -> None:
    async with workers() as served:
        for _ in range(10):
            assert await served.value("pool", n=5) == [0, 1, 4, 9, 16]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
async def test_a_signal_ends_a_forked_process(number: signal.Signals) -> None:
    async with workers() as served:
        for _ in range(10):
            assert await served.value("end", number=number) == -number


@pytest.mark.parametrize("aside", [False, True])
async def test_the_death_of_a_worker_is_noticed_although_its_forked_child_is_alive(tmp_path: Path, aside: bool) -> None:
    async with workers() as served:
        await served.submit(served.work("bear", {"mark": str(tmp_path / "mark"), "aside": aside}))
        worker, child = map(int, (await appeared(tmp_path / "mark")).split())
        os.kill(worker, signal.SIGKILL)
        await served.until(lambda: bool(lost(served)))
        assert len(lost(served)) == 1
        await gone(child)


async def test_the_death_of_a_worker_is_noticed_although_a_child_forked_in_c_is_alive() -> None:
    async with workers() as served:
        child = await served.value("bear_in_c")
        await served.submit(served.work("die", {"how": "segfault"}))
        await served.until(lambda: bool(lost(served)))
        assert "died of SIGSEGV" in lost(served)[0].reason
        await gone(child)


async def test_the_result_of_a_worker_counts_when_its_death_is_noticed_first() -> None:
    async with workers() as served:
        child = await served.value("bear_in_c")
        await served.value("double", i=1)
        (worker,) = lane(served)._workers  # noqa: SLF001  # no other way leaves an answer unread
        asyncio.get_running_loop().remove_reader(worker._answers)  # noqa: SLF001
        (ref,) = await served.submit(served.work("double", {"i": 2}))
        await asyncio.to_thread(select.select, [worker._answers], [], [], 60)  # noqa: SLF001
        os.kill(worker.body.process.pid, signal.SIGKILL)
        await gone(child)
        await served.until(lambda: bool(served.of(Ended, ref)))
        assert (served.of(Ended, ref)[0].result, lost(served)) == (b"4", [])


@pytest.mark.parametrize("lacks", ["Python", "kernel"])
async def test_the_death_of_a_worker_is_noticed_where_processes_cannot_be_watched(
    lacks: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: int) -> int:
        raise OSError("not implemented")

    monkeypatch.setattr(os, "pidfd_open", refuse, raising=False)
    if lacks == "Python":
        monkeypatch.delattr(os, "pidfd_open")
    async with workers() as served:
        await served.submit(served.work("die", {"how": "exit"}))
        await served.until(lambda: bool(lost(served)))
        assert await served.value("double", i=1) == 2
