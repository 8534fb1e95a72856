"""Which commits wait a moment for company, and what ends that moment."""

import asyncio

import pytest

from tests.doubles.ledger import SimLedger
from tests.unit.scheduler.core.cores import NOW_US, ended, new_core, submitted
from wsaios.kernel.ports.events import Effects, Event
from wsaios.kernel.tasks.task import NO_OPTIONS, HandlerSpec, Options
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.runtime.linger import LONGEST_S, Linger
from wsaios.scheduler.runtime.waiters import Waiters


class Waiting:
    """A core that one task runs in, and what decides over the commit of its end."""

    def __init__(self, options: Options = NO_OPTIONS) -> None:
        self.watch, self.wakes = Waiters(), asyncio.Event()
        self.linger = Linger(self.watch, self.wakes.set)
        self.ledger = SimLedger()
        self.core: Core = new_core(self.ledger, HandlerSpec("echo", "default", options=options))
        self.started = self._written([submitted("a", "echo")])
        (self.task,) = self.ledger.tables.live

    def _written(self, events: list[Event]) -> Effects:
        effects = self.core.step(events, NOW_US)
        self.core.handed(effects)
        self.ledger.commit(effects.commit)
        self.core.committed(effects)
        return effects

    def holds(self, *events: Event) -> bool:
        """Whether what these events led to may wait."""
        return self.linger.holds(events, self.core.table)


async def test_an_outcome_without_a_waiter_lingers_until_its_deadline() -> None:
    waiting = Waiting()
    end = ended(waiting.started)
    waiting.core.take([end], NOW_US + 1)
    assert waiting.holds(end)
    assert not waiting.wakes.is_set()
    async with asyncio.timeout(LONGEST_S + 30):
        await waiting.wakes.wait()
    assert not waiting.holds(end)
    # The next one has a moment of its own.
    assert waiting.holds(end)
    waiting.linger.end()


async def test_the_end_of_a_task_that_may_run_at_most_once_goes_at_once() -> None:
    waiting = Waiting(Options(delivery="at_most_once"))
    end = ended(waiting.started)
    waiting.core.take([end], NOW_US + 1)
    assert not waiting.holds(end)


async def test_an_outcome_is_committed_at_once_when_a_waiter_exists_or_arrives() -> None:
    waiting = Waiting()
    end = ended(waiting.started)
    waiting.core.take([end], NOW_US + 1)
    future = waiting.watch.task(waiting.task)
    assert not waiting.holds(end)
    waiting.watch.drop(waiting.task, future)
    assert waiting.holds(end)
    waiting.watch.task(waiting.task)
    assert waiting.wakes.is_set()
    assert not waiting.holds(end)


async def test_a_subscriber_to_all_outcomes_counts_as_a_waiter_unless_it_opts_out() -> None:
    waiting = Waiting()
    end = ended(waiting.started)
    waiting.core.take([end], NOW_US + 1)
    waiting.watch.listen(lambda closed: None, waits=False)
    assert waiting.holds(end)
    stop = waiting.watch.listen(lambda closed: None)
    assert waiting.wakes.is_set()
    assert not waiting.holds(end)
    stop()
    assert waiting.holds(end)
    waiting.linger.end()


@pytest.mark.parametrize("handler", ["echo", "nobody"])
async def test_any_other_event_commits_at_once_and_includes_the_lingering_outcome(handler: str) -> None:
    waiting = Waiting()
    end, more = ended(waiting.started), submitted("b", handler)
    waiting.core.take([end], NOW_US + 1)
    assert waiting.holds(end)
    waiting.core.take([more], NOW_US + 2)
    assert not waiting.holds(end, more)
    commit = waiting.core.finish().commit
    assert (len(commit.ended), len(commit.accepted)) == (1, 1)
