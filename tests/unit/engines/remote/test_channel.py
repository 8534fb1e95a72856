"""A coroutine's requests on a worker keep their order, and say that a step is alone only if it is."""

import asyncio
import threading
from types import SimpleNamespace

import msgspec
import pytest

from wsaios.engines.invoke.durable.order import let_others_react
from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.invoke.leader import Answer, decoded_request
from wsaios.engines.local.tracker import Tracker
from wsaios.engines.remote.channel import Channel
from wsaios.engines.remote.request_messages import Answers
from wsaios.kernel.errors import InvalidInput, NotRunning
from wsaios.kernel.functions.durable import StepWait
from wsaios.scheduler.requests import AwaitStep, StopAwaiting

ATTEMPTS = [SimpleNamespace(task=1, fence=1)]
CHILD = AwaitStep(1, 1, StepWait("ask", "call"), [], {})
STOP = StopAwaiting(1, 1, "ask")


@pytest.fixture
def sent():
    return []


@pytest.fixture
async def channel(sent):
    tracker = Tracker(asyncio.get_running_loop(), None, None, None, handlers=Handlers(), chosen_slots={})
    return Channel(tracker, lambda body: sent.extend(decoded_request(new.request) for new in body.new), lambda: True)


def ask_for_child(channel, request=CHILD):
    return channel.ask_async(ATTEMPTS, request, is_alone="ask".__eq__)


async def test_a_child_that_is_alone_says_so(channel, sent):
    ask_for_child(channel)
    await let_others_react()
    assert [request.is_alone for request in sent] == [True]


async def test_a_child_is_not_alone_beside_a_step_that_begins_at_the_same_time(channel, sent):
    steps = {"ask"}
    channel.ask_async(ATTEMPTS, CHILD, is_alone=lambda name: steps == {name})
    await asyncio.sleep(0)
    steps.add("other")
    await let_others_react()
    assert sent == [CHILD]


async def test_a_request_that_is_cancelled_at_once_is_sent_to_be_looked_up(channel, sent):
    ask_for_child(channel).cancel()
    await let_others_react()
    assert sent == [CHILD]


@pytest.mark.parametrize("method", ["ask", "ask_async"])
async def test_no_later_request_overtakes_that_for_a_child(channel, sent, method):
    ask_for_child(channel)
    getattr(channel, method)(ATTEMPTS, STOP)
    await let_others_react()
    assert [type(request) for request in sent] == [AwaitStep, StopAwaiting]


async def test_parallel_children_are_sent_in_their_order(channel, sent):
    for name in "abc":
        ask_for_child(channel, AwaitStep(1, 1, StepWait(name, "call"), [], {}))
    await let_others_react()
    assert [request.wait.name for request in sent] == ["a", "b", "c"]


async def test_options_that_cannot_be_sent_fail_the_request(channel):
    with pytest.raises(InvalidInput):
        await ask_for_child(channel, msgspec.structs.replace(CHILD, options={"priority": object()}))


async def test_a_held_request_fails_when_the_worker_stops(channel):
    answer = ask_for_child(channel)
    channel.close()
    with pytest.raises(NotRunning):
        await asyncio.wait_for(answer, 5)


async def test_answers_from_another_thread_reach_the_requests_that_are_still_awaited(channel, caplog):
    given_up = channel.ask_async(ATTEMPTS, STOP)
    awaited = channel.ask_async(ATTEMPTS, STOP)
    answers = Answers([Answer(number, msgspec.msgpack.encode(True)) for number in (1, 2)])
    receiving = threading.Thread(target=channel.receive, args=(answers,))
    receiving.start()
    receiving.join()
    given_up.cancel()
    assert await awaited is True
    assert not caplog.records


async def test_a_child_is_not_alone_unless_its_function_says_so(channel, sent):
    channel.ask_async(ATTEMPTS, CHILD)
    await let_others_react()
    assert sent == [CHILD]


async def test_a_request_from_another_event_loop_gets_a_future_of_that_loop(channel):
    async def ask():
        answer = channel.ask_async(ATTEMPTS, STOP)
        channel.receive(Answers([Answer(1, msgspec.msgpack.encode(True))]))
        return await answer

    assert await asyncio.to_thread(asyncio.run, ask()) is True
