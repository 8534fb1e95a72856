"""An event that a cancelled wait had taken goes to the next wait, and one that is never read is logged."""

import asyncio
from collections import defaultdict

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S, suspended
from tests.integration.engines.durable.helpers import log_reader
from tests.polling import eventually
from wsaios import Context, Scheduler, errors
from wsaios.engines.invoke.durable.order import let_others_react
from wsaios.engines.local.leader import LocalLeader
from wsaios.kernel.ids import decode
from wsaios.scheduler.requests import AwaitStep, ListWaits, SignalTask
from wsaios.sdk.embedded.scheduler import view_of

UNREAD = "succeeded without reading events"


class Network:
    """Holds back the answers to some waits, as a slow connection to a worker would."""

    def __init__(self):
        self.held = set()
        self.is_cut = False
        self.taken = defaultdict(asyncio.Event)
        self.release = asyncio.Event()

    async def has_taken(self, name):
        """Return when a held wait has taken its event in the ledger."""
        await self.taken[name].wait()


@pytest.fixture
def network(monkeypatch):
    made = Network()
    answer = LocalLeader._answer  # noqa: SLF001  # the delay has to lie between the commit and the function

    async def delayed(owner, attempts, request):
        if made.is_cut:
            return None
        step = await answer(owner, attempts, request)
        if isinstance(request, AwaitStep) and step is not None and request.wait.name in made.held:
            made.taken[request.wait.name].set()
            await made.release.wait()
        return step

    monkeypatch.setattr(LocalLeader, "_answer", delayed)
    return made


async def cancel_after_it_has_taken(context, network, name="upload"):
    """Cancel a wait for an upload that has taken one. At later starts, cancel it at once."""
    network.held.add(name)
    wait = asyncio.ensure_future(context.wait_for("upload"))
    await let_others_react()
    await network.has_taken(name)
    wait.cancel()
    await asyncio.gather(wait, return_exceptions=True)


async def submit_with(scheduler, handler, *events):
    """Submit a task that has these pairs of a name and data before it starts."""
    await scheduler.pause("all")
    task = await scheduler.submit(handler)
    for name, data in events:
        await task.signal(name, data)
    await scheduler.resume("all")
    return task


async def test_the_next_wait_gets_the_event_before_later_ones_also_after_a_suspension(scheduler, network):
    @scheduler.handler()
    async def receive(context: Context):
        await cancel_after_it_has_taken(context, network)
        _, first = await asyncio.gather(context.step("beside", int), context.wait_for("upload"))
        return [first, await context.wait_for("upload"), await context.wait_for("upload")]

    task = await submit_with(scheduler, "receive", ("upload", 1), ("upload", 2))
    await suspended(task)
    await task.signal("upload", 3)
    assert await task.result(LIMIT_S) == [1, 2, 3]
    waits = {step.name: (step.state, step.result) for step in await task.steps() if step.kind == "wait_for"}
    assert (waits["upload"], waits["upload#2"]) == (("cancelled", None), ("succeeded", 1))


async def test_a_wait_inside_a_step_gives_its_event_to_a_wait_outside(scheduler, network):
    @scheduler.handler()
    async def receive(context: Context):
        await context.step("outer", cancel_after_it_has_taken, context, network, "outer/upload")
        await context.wait_for("go")
        return await context.wait_for("upload")

    task = await submit_with(scheduler, "receive", ("upload", 1))
    await suspended(task)
    await task.signal("go")
    assert await task.result(LIMIT_S) == 1


async def first_of_two(context):
    waits = [asyncio.ensure_future(context.wait_for(name)) for name in ("message", "upload")]
    done, others = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    for other in others:
        other.cancel()
    await asyncio.gather(*others, return_exceptions=True)
    return [wait.result() for wait in waits if wait in done]


async def send_one_after_the_other(task, network):
    for name in ("message", "upload"):
        await task.signal(name, name)
        await network.has_taken(name)


async def test_an_event_that_was_taken_before_a_crash_goes_to_the_next_wait(url, network):
    def made():
        scheduler = Scheduler(url, grace_s=0)

        @scheduler.handler()
        async def receive(context: Context):
            in_memory = asyncio.ensure_future(asyncio.sleep(LIMIT_S))
            first = await first_of_two(context)
            in_memory.cancel()
            return [first, await context.wait_for("upload")]

        return scheduler

    network.held |= {"message", "upload"}
    async with made() as first:
        task = await first.submit("receive")
        await send_one_after_the_other(task, network)
        network.is_cut = True
    network.is_cut = False
    async with made() as second:
        assert await second.result(task.id, timeout_s=LIMIT_S) == [["message"], "upload"]


async def test_answers_that_arrive_together_give_the_same_race_at_the_next_start(scheduler, network):
    races = []

    @scheduler.handler()
    async def receive(context: Context):
        in_memory = asyncio.ensure_future(asyncio.sleep(LIMIT_S))
        races.append(await first_of_two(context))
        in_memory.cancel()
        await context.wait_for("go")
        return await context.wait_for("upload")

    network.held |= {"message", "upload"}
    task = await scheduler.submit("receive")
    await send_one_after_the_other(task, network)
    network.release.set()
    await suspended(task)
    await task.signal("go")
    assert (await task.result(LIMIT_S), races) == ("upload", [["message"]] * 2)


async def test_a_retry_gets_the_event_of_a_wait_that_the_failure_cancelled(scheduler, network):
    @scheduler.handler(backoff_initial_s=0)
    async def receive(context: Context):
        if context.attempt == 1:
            await cancel_after_it_has_taken(context, network)
            network.held.clear()
            raise TimeoutError
        return [await context.wait_for("upload") for _ in range(2)]

    task = await submit_with(scheduler, "receive", ("upload", 1), ("upload", 2))
    assert await task.result(LIMIT_S) == [1, 2]


async def test_an_answer_to_one_wait_does_not_approve_the_next(scheduler, network, capfd):
    @scheduler.handler()
    async def receive(context: Context):
        await cancel_after_it_has_taken(context, network)
        return await context.wait_for("upload", timeout_s=0)

    task = await scheduler.submit("receive")
    [wait] = await eventually(lambda: view_of(scheduler).ask(ListWaits("", "", 10)))
    await view_of(scheduler).ask(SignalTask(decode(task.id), "upload", "approved", since=wait.since))
    with pytest.raises(errors.TaskFailed, match="no event 'upload'"):
        await task.result(LIMIT_S)
    assert capfd.readouterr().err.count("no other wait gets that answer") == 1


@pytest.mark.parametrize("ending", ["cancelled", "left waiting"])
async def test_an_event_of_a_wait_that_the_function_leaves_behind_is_logged(scheduler, network, capfd, ending):
    @scheduler.handler()
    async def receive(context: Context):
        network.held.add("upload")
        wait = asyncio.ensure_future(context.wait_for("upload"))
        await network.has_taken("upload")
        return ending == "cancelled" and wait.cancel()

    await (await submit_with(scheduler, "receive", ("upload", 1))).result(LIMIT_S)
    assert "['upload']" in await eventually(log_reader(capfd), lambda log: UNREAD in log)


async def test_unread_events_are_named_for_each_task_and_only_after_a_success(scheduler, capfd):
    async def approve(context: Context):
        if not await context.wait_for("approval"):
            raise ValueError("denied")

    for name in ("careful", "failing", "hasty"):
        scheduler.add_handler(name, approve, max_attempts=1)
    scheduler.add_handler("plain", lambda: None)
    unread = [("aproval", "secret"), ("approval", True), ("approval", True), ("zoo/ö", 1)]
    careful = await submit_with(scheduler, "careful")
    await careful.signal("approval", data=True, idempotency_key="once")
    await careful.result(LIMIT_S)
    with pytest.raises(errors.TaskFailed):
        await (await submit_with(scheduler, "failing", ("approval", False), *unread)).result(LIMIT_S)
    read_log = log_reader(capfd)
    for _ in range(2):
        task = await submit_with(scheduler, "hasty", *unread)
        await task.result(LIMIT_S)
        await eventually(read_log, lambda log, task=task: task.id in log)
    await (await submit_with(scheduler, "plain", ("late", 1))).result(LIMIT_S)
    log = await eventually(read_log, lambda log: "['late']" in log)
    _, hasty, plain = [line for line in log.splitlines() if UNREAD in line]
    assert ("hasty" in hasty, "['approval', 'aproval', 'zoo/ö']" in hasty, "plain" in plain) == (True, True, True)
    assert "secret" not in log
