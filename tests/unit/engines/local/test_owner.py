"""A request on the scheduler's own loop behaves like one that comes from another thread."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.local.blocked_calls import BlockedCalls
from wsaios.engines.local.coroutine_lane import CoroutineLane
from wsaios.engines.local.leader import LocalLeader
from wsaios.engines.local.tracker import Tracker
from wsaios.kernel.errors import NotPossible, NotRunning
from wsaios.kernel.functions.durable import StepWait
from wsaios.scheduler.requests import AwaitStep, HandlerOf, ParkCall, ResultOf

ATTEMPTS = [SimpleNamespace(task=1, fence=1)]
REQUEST = HandlerOf("echo")


class Dispatcher:
    """Answers with `reply`. After a cancellation it waits for `may_end`, and then does `afterwards`."""

    def __init__(self):
        self.reply = asyncio.get_running_loop().create_future()
        self.asked = asyncio.Event()
        self.cancelled = asyncio.Event()
        self.may_end = asyncio.Event()
        self.afterwards = None
        self.task = None
        self.request = None

    async def ask(self, _attempts, _holds, request):
        self.request = request
        self.task = asyncio.current_task()
        self.asked.set()
        try:
            return await self.reply
        except asyncio.CancelledError:
            self.cancelled.set()
            await self.may_end.wait()
            if self.afterwards is None:
                raise
            return self.afterwards()


@pytest.fixture
async def dispatcher():
    return Dispatcher()


@pytest.fixture
async def tracker():
    return Tracker(asyncio.get_running_loop(), None, None, None, handlers=Handlers(), chosen_slots={})


@pytest.fixture
async def owner(dispatcher, tracker):
    return LocalLeader(dispatcher, None, tracker)


async def test_an_answer_arrives_without_a_thread_safe_call(owner, dispatcher, monkeypatch):
    monkeypatch.setattr(asyncio.get_running_loop(), "call_soon_threadsafe", None)
    dispatcher.reply.set_result("the answer")
    assert await owner.ask_async(ATTEMPTS, REQUEST) == "the answer"
    monkeypatch.undo()


async def test_an_error_reaches_the_caller(owner, dispatcher):
    dispatcher.reply.set_exception(NotPossible("answer", "it", "over"))
    with pytest.raises(NotPossible):
        await owner.ask_async(ATTEMPTS, REQUEST)


async def test_a_request_from_another_loop_is_answered_on_that_of_the_scheduler(owner, dispatcher):
    async def ask():
        return await owner.ask_async(ATTEMPTS, REQUEST)

    dispatcher.reply.set_result("the answer")
    assert await asyncio.to_thread(asyncio.run, ask()) == "the answer"
    assert dispatcher.task.get_loop() is asyncio.get_running_loop()


async def test_a_request_that_is_cancelled_at_once_is_sent_and_then_cancelled(owner, dispatcher):
    owner.ask_async(ATTEMPTS, REQUEST).cancel()
    await dispatcher.cancelled.wait()
    dispatcher.may_end.set()
    await asyncio.wait([dispatcher.task])
    assert dispatcher.task.cancelled()


@pytest.mark.parametrize("afterwards", [lambda: "too late", lambda: 1 / 0], ids=["answer", "error"])
async def test_a_cancelled_caller_does_not_wait_for_the_dispatcher_and_ignores_its_outcome(
    owner, dispatcher, afterwards
):
    async def ask():
        return await owner.ask_async(ATTEMPTS, REQUEST)

    dispatcher.afterwards = afterwards
    caller = asyncio.create_task(ask())
    await dispatcher.asked.wait()
    caller.cancel()
    with pytest.raises(asyncio.CancelledError):
        await caller
    dispatcher.may_end.set()
    assert await dispatcher.task is None


async def test_the_caller_does_not_hang_if_other_code_cancels_the_request(owner, dispatcher):
    answer = owner.ask_async(ATTEMPTS, REQUEST)
    await dispatcher.asked.wait()
    dispatcher.may_end.set()
    dispatcher.task.cancel()
    await asyncio.wait([answer])
    assert answer.cancelled()


async def test_a_stopped_engine_refuses_the_request(owner, tracker):
    tracker.stop()
    with pytest.raises(NotRunning):
        owner.ask_async(ATTEMPTS, REQUEST)


async def test_a_call_that_blocks_its_child_is_not_parked(owner, tracker, dispatcher):
    tracker.running[1, 1] = SimpleNamespace(open_waits=0)
    assert await owner.ask_async(ATTEMPTS, ParkCall(1, 1)) is False
    assert not dispatcher.asked.is_set()


@pytest.mark.parametrize("keeps_slot, expected", [(False, [True, False]), (True, [])])
async def test_the_wait_of_a_call_in_a_thread_is_reported_unless_it_keeps_its_slot(
    owner, tracker, dispatcher, monkeypatch, keeps_slot, expected
):
    reported = []
    monkeypatch.setattr(BlockedCalls, "track_wait", lambda *_, waiting: reported.append(waiting))
    tracker.running[1, 1] = SimpleNamespace(lane="a lane of threads")
    dispatcher.reply.set_result("the result")
    assert await owner.ask_async(ATTEMPTS, ResultOf(2), keeps_slot=keeps_slot) == "the result"
    assert reported == expected


@pytest.mark.parametrize("is_running", [True, False], ids=["coroutine", "ended"])
async def test_the_wait_of_any_other_call_is_not_reported(owner, tracker, dispatcher, monkeypatch, is_running):
    monkeypatch.setattr(BlockedCalls, "track_wait", track_wait := Mock())
    if is_running:
        tracker.running[1, 1] = SimpleNamespace(lane=Mock(CoroutineLane))
    dispatcher.reply.set_result("the result")
    assert await asyncio.wrap_future(owner.ask(ATTEMPTS, ResultOf(2))) == "the result"
    track_wait.assert_not_called()


@pytest.mark.parametrize("is_alone, expected", [(None, False), ("ask".__eq__, True), ("other".__eq__, False)])
async def test_a_step_is_alone_only_if_its_function_says_so(owner, dispatcher, is_alone, expected):
    dispatcher.reply.set_result(None)
    await owner.ask_async(ATTEMPTS, AwaitStep(1, 1, StepWait("ask", "call"), [], {}), is_alone=is_alone)
    assert dispatcher.request.is_alone is expected
