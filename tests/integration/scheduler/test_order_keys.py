"""Tasks with one order key run one at a time, in order, on both databases."""

import asyncio
import threading

import pytest

from tests.polling import TIMEOUT_S, eventually
from wsaios import AsyncClient, Client, Context, Scheduler
from wsaios.kernel.errors import InvalidDefinition, InvalidInput, TaskFailed
from wsaios.scheduler.core.durable import functions as core_functions
from wsaios.sdk.admin import health


def submit_with_own_client(url):
    with Client(url) as client:
        client.submit("note", {"name": "subtask"}, order_key="chat")


async def submit_with_own_async_client(url):
    async with AsyncClient(url) as client:
        await client.submit("note", {"name": "subtask"}, order_key="chat")


async def start_published_workflow(url):
    await Scheduler(url).run_workflow("flow")


class App:
    """A scheduler whose handlers append to `log`. `hold` runs until `gate` is set."""

    def __init__(self, url):
        self.scheduler = Scheduler(url, grace_s=0)
        self.log = []
        self.gate = threading.Event()
        for name in ("note", "flaky", "hold", "call", "submit", "wait_and_clean_up", "call_after_gate"):
            self.scheduler.add_handler(name, getattr(self, name), backoff_initial_s=0.01)
        self.scheduler.add_handler("by_default", self.flaky, order_key="default", backoff_initial_s=0.01)

    async def note(self, name):
        self.log.append(name)

    async def flaky(self, context: Context, name):
        self.log.append(name)
        if context.attempt == 1:
            raise ConnectionError

    def hold(self, name):
        self.log.append(name)
        self.gate.wait(TIMEOUT_S)
        self.log.append(f"{name} stopped")

    async def call(self, context: Context, handler, arguments, options):
        return await context.call("child", handler, arguments, **options)

    async def call_after_gate(self, context: Context, key):
        await eventually(self.gate.is_set)
        await context.call("child", "note", {"name": key}, order_key=key)

    async def submit(self, options):
        await (await self.scheduler.submit("note", {"name": "subtask"}, **options)).result()

    async def wait_and_clean_up(self, context: Context):
        async with context.on_cancel("undo", "hold", {"name": "clean-up"}):
            await context.wait_for("approval")

    async def enqueue(self, handler, name, order_key="chat", **options):
        return await self.scheduler.submit(handler, {"name": name}, order_key=order_key, **options)

    async def logged(self, name):
        await eventually(lambda: name in self.log)

    async def assert_held_up(self, task, by):
        """Check that a task waits for `by`, also after a task of another key has had the time to run."""
        await (await self.enqueue("note", "other", "another key")).result()
        self.log.remove("other")
        why = await task.why()
        assert (why.state, why.cause, why.task_ahead) == ("pending", "order_key", by.id)
        return why


@pytest.fixture
async def app(url):
    made = App(url)
    async with made.scheduler:
        try:
            yield made
        finally:
            made.gate.set()
    assert await asyncio.to_thread(health.contradictions, url) == []


async def test_retries_priorities_and_the_way_of_submitting_do_not_change_the_order(app):
    async with AsyncClient(app.scheduler.url) as client:
        tasks = []
        for number in range(12):
            options = {"order_key": "chat", "priority": number}
            if number % 3 == 0:
                options["idempotency_key"] = str(number)
            submitter = client if number % 2 else app.scheduler
            tasks.append(await submitter.submit("flaky", {"name": number}, **options))
        await tasks[-1].result()
    assert app.log == sorted([*range(12)] * 2)


async def test_why_names_the_task_ahead_and_a_waiting_task_takes_no_memory(app):
    first = await app.enqueue("hold", "first")
    second, third = [await app.enqueue("note", name) for name in ("second", "third")]
    await app.logged("first")
    why = await app.assert_held_up(third, by=first)
    assert (why.waits_for, why.ahead, why.limit) == ("order", 2, "chat")
    assert f"{first.id} has the turn, and is running; the task just before it is {second.id}" in why.detail
    await (await app.enqueue("note", "other tenant", tenant="north")).result()
    assert len(app.scheduler._wiring.loop.core.table.tasks) == 1  # noqa: SLF001
    assert await asyncio.to_thread(health.contradictions, app.scheduler.url) == []


async def test_a_delayed_or_paused_task_holds_up_its_key_and_a_replayed_one_goes_to_the_end(app):
    delayed = await app.enqueue("note", "delayed", delay_s=3600)
    replayed, paused, last = [await app.enqueue("note", name) for name in ("replayed", "paused", "last")]
    await app.scheduler.pause(paused)
    await replayed.cancel()
    await app.scheduler.replay(replayed)
    await app.assert_held_up(last, by=delayed)
    await delayed.cancel()
    await app.assert_held_up(last, by=paused)
    await app.scheduler.resume(paused)
    await replayed.result()
    assert app.log == ["paused", "last", "replayed"]


@pytest.mark.parametrize("how", ["cancelled", "timed out", "child of a cancelled function"])
async def test_a_call_keeps_the_turn_until_it_has_stopped(app, how):
    if how == "child of a cancelled function":
        arguments = {"handler": "hold", "arguments": {"name": "first"}, "options": {}}
        first = await app.scheduler.submit("call", arguments, order_key="chat")
    else:
        first = await app.enqueue("hold", "first", max_attempts=1, timeout_s=0.2 if how == "timed out" else None)
    second = await app.enqueue("note", "second")
    await app.logged("first")
    if how != "timed out":
        await first.cancel()
    await eventually(first.status, lambda status: status.ended_at)
    assert "has ended but not yet stopped" in (await app.assert_held_up(second, by=first)).detail
    assert await asyncio.to_thread(health.contradictions, app.scheduler.url) == []
    app.gate.set()
    await second.result()
    assert app.log == ["first", "first stopped", "second"]


async def test_the_undo_of_a_suspended_function_runs_before_the_next_task(app, monkeypatch):
    monkeypatch.setattr(core_functions, "SUSPEND_AFTER_S", 0.0)
    first = await app.scheduler.submit("wait_and_clean_up", order_key="chat")
    second = await app.enqueue("note", "second")
    await eventually(first.why, lambda why: (why.state, why.waits_for) == ("pending", "event"))
    await first.cancel()
    await app.logged("clean-up")
    assert (await second.why()).task_ahead not in {None, first.id}
    app.gate.set()
    await second.result()
    assert app.log == ["clean-up", "clean-up stopped", "second"]


async def test_the_undo_of_a_suspended_child_runs_before_the_next_task(app, monkeypatch):
    monkeypatch.setattr(core_functions, "SUSPEND_AFTER_S", 0.0)
    arguments = {"handler": "wait_and_clean_up", "arguments": {}, "options": {}}
    first = await app.scheduler.submit("call", arguments, order_key="chat")
    second = await app.enqueue("note", "second")
    (step,) = await eventually(first.steps)
    await eventually(
        lambda: app.scheduler.why(step.child), lambda why: (why.state, why.waits_for) == ("pending", "event")
    )
    await first.cancel()
    await app.logged("clean-up")
    await app.assert_held_up(second, by=first)
    app.gate.set()
    await second.result()
    assert app.log == ["clean-up", "clean-up stopped", "second"]


@pytest.mark.parametrize("how", ["grandchild", "row", "subtask"])
async def test_the_call_of_any_work_below_a_cancelled_task_keeps_the_turn(app, how):
    async def start(context: Context):
        arguments = {"name": "first"}
        if how == "grandchild":
            await context.call("child", "call", {"handler": "hold", "arguments": arguments, "options": {}})
        elif how == "row":
            await context.call_many("rows", "hold", [arguments])
        else:
            await (await app.scheduler.submit("hold", arguments)).result()

    app.scheduler.add_handler("start", start)
    first = await app.scheduler.submit("start", order_key="chat")
    second = await app.enqueue("note", "second")
    await app.logged("first")
    await first.cancel()
    await app.assert_held_up(second, by=first)
    await app.assert_held_up(second, by=first)
    app.gate.set()
    await second.result()
    assert app.log == ["first", "first stopped", "second"]


@pytest.mark.parametrize("step", [{"handler": "note", "order_key": "default"}, {"handler": "by_default"}])
@pytest.mark.parametrize("published", [False, True])
async def test_a_workflow_with_the_key_of_its_submitter_is_refused(app, step, published):
    definition = {"name": "flow", "steps": [{"id": "only", "args": {"name": "step"}, **step}]}

    async def start_run():
        await app.scheduler.run_workflow("flow" if published else definition)

    await app.scheduler.publish(definition)
    app.scheduler.add_handler("start_run", start_run, max_attempts=1)
    task = await app.scheduler.submit("start_run", order_key="default")
    with pytest.raises(TaskFailed, match=f"{task.id} holds 'default' until it ends"):
        await task.result()


@pytest.mark.slow
@pytest.mark.regression
async def test_a_workflow_is_also_refused_outside_the_schedulers_process(app):
    await app.scheduler.publish(
        {"name": "flow", "steps": [{"id": "only", "handler": "by_default", "args": {"name": 1}}]}
    )
    app.scheduler.add_handler("start_run", start_published_workflow, lane="process", max_attempts=1)
    task = await app.scheduler.submit("start_run", {"url": app.scheduler.url}, order_key="default")
    with pytest.raises(TaskFailed, match=f"{task.id} holds 'default' until it ends"):
        await task.result()


@pytest.mark.parametrize(
    "handler, arguments",
    [
        ("submit", {"options": {"order_key": "default"}}),
        ("call", {"handler": "note", "arguments": {"name": "child"}, "options": {"order_key": "default"}}),
        ("call", {"handler": "by_default", "arguments": {"name": "child"}, "options": {}}),
        ("call", {"handler": "submit", "arguments": {"options": {"order_key": "default"}}, "options": {}}),
    ],
)
async def test_work_with_the_key_of_its_submitter_is_refused(app, handler, arguments):
    task = await app.scheduler.submit(handler, arguments, order_key="default", max_attempts=1)
    with pytest.raises(TaskFailed, match=f"{task.id} holds 'default' until it ends"):
        await task.result()
    assert not app.log


@pytest.mark.parametrize(
    "function, lane",
    [
        (submit_with_own_async_client, "default"),
        (submit_with_own_client, "thread"),
        pytest.param(submit_with_own_client, "process", marks=pytest.mark.slow),
    ],
)
@pytest.mark.regression
async def test_a_handlers_own_client_refuses_its_key_too(app, function, lane):
    app.scheduler.add_handler("with_client", function, lane=lane, max_attempts=1)
    task = await app.scheduler.submit("with_client", {"url": app.scheduler.url}, order_key="chat")
    with pytest.raises(TaskFailed, match=f"{task.id} holds 'chat' until it ends"):
        await task.result()


async def test_a_task_may_submit_work_with_another_key_or_for_another_tenant(app):
    for options in ({"order_key": "other"}, {"order_key": "chat", "tenant": "north"}):
        await (await app.scheduler.submit("submit", {"options": options}, order_key="chat")).result()
    assert app.log == ["subtask"] * 2


async def test_a_batch_refuses_an_order_key(app):
    rows = [{"name": "row"}]
    async with AsyncClient(app.scheduler.url) as client:
        for submitter in (app.scheduler, client):
            with pytest.raises(InvalidInput, match="order_key: a batch can't use this option"):
                await submitter.submit_many("note", rows, order_key="chat")
    for handler, options in (("by_default", {}), ("note", {"then": ["by_default"]})):
        with pytest.raises(InvalidInput, match="order_key: a batch can't use this option"):
            await app.scheduler.submit_many(handler, rows, **options)


async def test_a_default_key_applies_to_tasks_that_were_accepted_before_their_handler_was_registered(app):
    tasks = [await app.scheduler.submit("late", {"name": number}) for number in range(4)]
    batch = await app.scheduler.submit_many("late", [{"name": "row"}])
    app.scheduler.add_handler("late", app.flaky, order_key="late", backoff_initial_s=0.01)
    await asyncio.gather(*(task.result() for task in tasks))
    assert app.log == sorted([*range(4)] * 2)
    assert (await batch.wait()).ended == {"failed": 1}


async def test_the_items_of_a_workflow_step_run_in_order(app):
    step = {"id": "each", "handler": "flaky", "foreach": "[0, 1, 2]", "args": {"name": "${item}"}}
    run = await app.scheduler.run_workflow({"name": "flow", "steps": [{**step, "order_key": "chat"}]})
    await run.result()
    assert app.log == [0, 0, 1, 1, 2, 2]
    batch_step = {"id": "each", "model": "m", "foreach": "[{}]", "prompt": "hello", "order_key": "chat"}
    with pytest.raises(InvalidDefinition, match="is a batch, so it cannot have an order_key"):
        await app.scheduler.run_workflow({"name": "flow", "steps": [batch_step]})


async def test_doctor_names_keys_that_wait_for_each_other(app, monkeypatch):
    monkeypatch.setattr(health, "downloaded", list)
    keys = {"north": "south", "south": "north"}
    tasks = [await app.scheduler.submit("call_after_gate", {"key": keys[own]}, order_key=own) for own in keys]
    await app.enqueue("note", "behind", "north")
    assert not [
        hint for hint in (await asyncio.to_thread(health.examine, app.scheduler.url)).wrong if "order" in hint.what
    ]
    app.gate.set()
    for task in tasks:
        await eventually(task.why, lambda why: why.waits_for == "child")
    report = await asyncio.to_thread(health.examine, app.scheduler.url)
    (problem,) = [problem for problem in report.wrong if "order keys wait for each other" in problem.what]
    for task, own in zip(tasks, keys, strict=True):
        assert f"{task.id} holds {own!r}" in problem.what
