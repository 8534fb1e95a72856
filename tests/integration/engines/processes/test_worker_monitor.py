"""What the program may do to the thread that relays output and reaps workers."""

from __future__ import annotations

import io
import logging
import os
import signal
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.integration.engines.processes import handlers
from tests.integration.engines.processes.lanes import appeared, gone, lost
from tests.unit.engines.local.running import Running, running
from wsaios.engines.local.process.log_relay import LogRelay
from wsaios.engines.local.process.wire import LogMessage
from wsaios.kernel.tasks.task import LaneSpec


@asynccontextmanager
async def workers() -> AsyncIterator[Running]:
    async with running(lanes={"pool": LaneSpec("pool", 1, "process")}) as served:
        for name in ("die", "double", "pid", "remark", "hold"):
            served.handlers.add(name, getattr(handlers, name), lane="pool")
        yield served


@contextmanager
def hearing(found: Any) -> Iterator[None]:
    """Have `found` see every record of the handlers' logger."""
    logger = logging.getLogger("handlers")
    logger.addFilter(found)
    try:
        yield
    finally:
        logger.removeFilter(found)


@contextmanager
def children_end_by(what: Any) -> Iterator[None]:
    before = signal.signal(signal.SIGCHLD, what)
    try:
        yield
    finally:
        signal.signal(signal.SIGCHLD, before)


def reap(*_: object) -> None:
    """As programs do that want to leave no zombie."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        pass


async def test_what_a_handler_adds_to_a_record_reaches_the_logging_of_the_program() -> None:
    found: list[Any] = []

    def keep(record: logging.LogRecord) -> bool:
        found.append({key: getattr(record, key) for key in ("request", "odd", "more")})
        return True

    with hearing(keep):
        async with workers() as served:
            await served.value("remark")
    assert found == [{"request": 7, "odd": "<class 'int'>", "more": {"a": [1, None]}}]


@pytest.mark.parametrize("trouble", [AttributeError("no such field"), SystemExit(1)])
async def test_a_filter_that_raises_costs_its_record_alone(
    trouble: BaseException, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: logging.LogRecord) -> bool:
        raise trouble

    err = io.StringIO()
    with hearing(refuse):
        async with workers() as served:
            monkeypatch.setattr("sys.stderr", err)
            await served.value("remark")
            await served.submit(served.work("die", {"how": "exit"}))
            await served.until(lambda: bool(lost(served)))
            assert await served.value("double", i=1) == 2
    monkeypatch.undo()
    assert type(trouble).__name__ in err.getvalue()


def test_a_stop_does_not_wait_for_slow_logging_beyond_its_timeout() -> None:
    slow, told = threading.Event(), threading.Event()

    def keep(record: logging.LogRecord) -> bool:
        slow.wait(0.01)
        if record.msg == "last":
            told.set()
        return False

    with hearing(keep):
        log_relay = LogRelay("test", lambda: None)
        for text in [*["one of many"] * 5_000, "last"]:
            log_relay.log(LogMessage("handlers", logging.WARNING, text, "here.py", 1, None, {}))
        log_relay.close(time.monotonic() + 0.1)
        assert not told.is_set()
        slow.set()
        assert told.wait(60)


@pytest.mark.parametrize("what", [signal.SIG_IGN, reap])
async def test_workers_end_and_are_replaced_in_a_program_that_reaps_what_ends(what: Any) -> None:
    with children_end_by(what):
        async with workers() as served:
            pid = await served.value("pid")
            await served.submit(served.work("die", {"how": "exit"}))
            await served.until(lambda: bool(lost(served)))
            assert f"the worker process {pid} ended with " in lost(served)[0].reason
            last = await served.value("pid")
        await gone(last)


async def test_a_worker_that_dies_of_a_signal_without_a_name_is_replaced(tmp_path: Path) -> None:
    async with workers() as served:
        await served.submit(served.work("hold", {"mark": str(tmp_path / "held")}))
        pid = int(await appeared(tmp_path / "held"))
        os.kill(pid, signal.SIGRTMIN + 6)
        await served.until(lambda: bool(lost(served)))
        assert "died of signal " in lost(served)[0].reason
        assert await served.value("pid") != pid
