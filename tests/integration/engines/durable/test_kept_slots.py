"""What a task keeps while it waits, with and without `keep_slot`."""

import asyncio
import re
from pathlib import Path

import pytest

from tests.integration.engines.durable import functions
from tests.polling import TIMEOUT_S, eventually
from wsaios import AsyncClient, Context, LaneSpec, Limit, Scheduler
from wsaios.engines.invoke.durable import connection
from wsaios.engines.local.slot_release import CALL
from wsaios.kernel.errors import InvalidInput, TaskFailed
from wsaios.scheduler.core.durable import functions as core_functions

PROMPT = {"prompt": "hello"}


def documented_waits():
    page = (Path(__file__).parents[4] / "docs/how-to/write-a-handler.md").read_text(encoding="utf-8")
    (table,) = (paragraph for paragraph in page.split("\n\n") if paragraph.startswith("| wait |"))
    return [line.replace("`", "").strip("| ").split(" | ") for line in table.splitlines()[2:]]


class App:
    """A scheduler whose model answers once `answer` is set. Each `by_…` method waits in one way."""

    def __init__(self, url, **settings):
        self.scheduler = Scheduler(url, **{"grace_s": 0, **settings})
        self.scheduler.add_handler("model/chat", self.chat)
        self.scheduler.add_handler("function", self.chat)
        self.scheduler.add_handler("probe", self.probe)
        self.answer = asyncio.Event()
        self.asked = 0

    async def chat(self, prompt):
        self.asked += 1
        await self.answer.wait()

    async def probe(self): ...

    async def by_call(self, context: Context):
        await context.call("ask", "model/chat", PROMPT)

    async def by_call_of_handler(self, context: Context):
        await context.call("ask", "function", PROMPT)

    async def by_call_many(self, context: Context):
        await context.call_many("ask", "model/chat", [PROMPT])

    async def by_result(self, context: Context):
        await (await self.scheduler.submit("model/chat", PROMPT)).result()

    async def by_wait(self, context: Context):
        await (await self.scheduler.submit_many("model/chat", [PROMPT])).wait()

    async def by_as_completed(self, context: Context):
        async for _ in self.scheduler.as_completed(await self.scheduler.submit_many("model/chat", [PROMPT])):
            pass

    async def by_client(self, context: Context, tenant="acme", handler="model/chat"):
        async with AsyncClient(self.scheduler.url) as client:
            await (await client.submit(handler, PROMPT, tenant=tenant)).result()

    async def by_sleep(self, context: Context):
        await self.scheduler.submit("model/chat", PROMPT)
        await context.sleep("nap", 3600)

    async def by_event(self, context: Context):
        await self.scheduler.submit("model/chat", PROMPT)
        await context.wait_for("approval")

    async def by_other_means(self, context: Context):
        await self.scheduler.submit("model/chat", PROMPT)
        await self.answer.wait()

    def by_blocking_result(self, context: Context):
        self.scheduler.blocking.submit("model/chat", PROMPT).result()

    def by_blocking_call(self, context: Context):
        context.blocking.call("ask", "model/chat", PROMPT)


WAYS = {
    "context.sleep, context.wait_for": [App.by_sleep, App.by_event],
    "context.call, context.call_many": [App.by_call_of_handler, App.by_call, App.by_call_many, App.by_blocking_call],
    "context.call, context.call_many of a model": [App.by_call, App.by_call_many, App.by_blocking_call],
    "a subtask's result, wait or as_completed": [App.by_result, App.by_wait, App.by_as_completed],
    "result in a regular def, if you run the scheduler yourself": [App.by_blocking_result],
    "a Client created in the handler, waiting for the same tenant's work": [App.by_client],
    "anything else, such as HTTP": [App.by_other_means],
}


@pytest.fixture
def url(tmp_path, monkeypatch):
    monkeypatch.setattr(connection, "_PARK_AGAIN_S", 0.02)
    return f"sqlite:///{tmp_path}/work.db"


async def finish(tasks):
    return [await task.result(TIMEOUT_S) for task in tasks]


@pytest.mark.parametrize(
    "row, way",
    [(row, way) for row in documented_waits() for way in WAYS[re.sub(r", (or )?with keep_slot.*", "", row[0])]],
)
async def test_each_wait_keeps_what_the_manual_says(url, row, way):
    wait, slot, key, quota, timeout = row
    # The model's call takes the other place in the quota.
    app = App(url, lanes={"own": 1, "other": 1}, limits=[Limit("tenant:acme", {"tasks": 2})])
    runs = []

    def plain_parent(context: Context, waits=False):
        runs.append(CALL.get()[1])
        return way(app, context) if waits else None

    async def parent(context: Context, waits=False):
        await (plain_parent(context, waits) or app.probe())

    function = plain_parent if "blocking" in way.__name__ else parent
    keep_slot = False if wait.endswith("keep_slot=False") else wait.endswith("keep_slot") or None
    app.scheduler.add_handler("parent", function, lane="own", running=1, timeout_s=3600, keep_slot=keep_slot)
    async with app.scheduler as scheduler:
        await scheduler.submit("parent", {"waits": True}, tenant="acme", concurrency_key="chat")
        await eventually(lambda: app.asked and (runs[0].timer is None) == (timeout == "restarts"))
        probes = {
            await scheduler.submit("probe", lane="own"): slot,
            await scheduler.submit("parent", lane="other"): slot,
            await scheduler.submit("probe", concurrency_key="chat"): key,
            await scheduler.submit("probe", tenant="acme"): quota,
        }
        await finish([probe for probe in probes if probes[probe] == "released"])
        states = {(await probe.status()).state for probe in probes if probes[probe] == "kept"}
        assert states <= {"ready"}
        assert (runs[0].timer is None) == (timeout == "restarts")
        app.answer.set()
        await finish(probes)


@pytest.mark.parametrize("way", ["by_call", "by_call_many", "by_result", "by_client"])
@pytest.mark.parametrize("running", [None, 1])
async def test_a_kept_slot_leaves_the_lane_and_the_quota_to_the_model(url, way, running):
    limits = [Limit("tenant:acme", {"tasks": 1}), Limit("lane:default", {"tasks": 1})]
    app = App(url, lanes={"default": 2 if running else 1}, limits=limits)
    app.answer.set()
    app.scheduler.add_handler("parent", getattr(app, way), keep_slot=True, running=running)
    async with app.scheduler as scheduler:
        await finish(await scheduler.submit_many("parent", [{}] * 3, tenant="acme"))
    assert app.asked == 3


async def test_a_lane_that_it_shares_with_the_model_runs_as_many_tasks_as_it_has_slots(url):
    app = App(url, lanes={"default": 2})
    app.scheduler.add_handler("parent", app.by_call, keep_slot=True)
    async with app.scheduler as scheduler:
        tasks = [await scheduler.submit("parent")]
        await eventually(lambda: app.asked)
        tasks += [await scheduler.submit("parent") for _ in range(2)]
        await eventually(lambda: app.asked == 2)
        assert "keep_slot" in (await tasks[2].why()).detail
        app.answer.set()
        await finish(tasks)


@pytest.mark.parametrize(
    "child, options",
    [
        ("model/chat", {"concurrency_key": "chat"}),
        ("model/chat", {"resources": {"memory": 1}}),
        ("function", {"concurrency_key": "chat"}),
    ],
)
async def test_a_task_does_not_keep_what_its_child_needs(url, child, options):
    app = App(url, lanes={"default": LaneSpec("default", 1, resources={"memory": 1})})
    app.answer.set()

    @app.scheduler.handler(keep_slot=True, timeout_s=3600)
    async def parent(context: Context):
        await context.call("ask", child, PROMPT, **options)

    async with app.scheduler as scheduler:
        await finish([await scheduler.submit("parent", **options) for _ in range(3)])
    assert app.asked == 3


async def test_a_task_keeps_its_turn_when_its_scheduler_stops(url, no_parking):
    app = App(url, grace_s=3600)
    starts = []

    @app.scheduler.handler(keep_slot=True, timeout_s=3600, concurrency_key="chat")
    async def parent(context: Context, name):
        starts.append(name)
        await context.call("ask", "model/chat", PROMPT, delay_s=3600)

    async with app.scheduler as scheduler:
        first = await scheduler.enqueue(parent, "first")
        second = await scheduler.enqueue(parent, "second")
        await eventually(first.steps)
    async with scheduler:
        await eventually(lambda: len(starts) > 1)
        assert (await second.why()).cause == "concurrency_key"
    assert starts == ["first", "first"]


@pytest.mark.parametrize("way", ["by_call", "by_blocking_call"])
@pytest.mark.parametrize("cause", ["resources", "too many waits"])
async def test_a_function_that_is_suspended_for_a_model_keeps_its_key(url, monkeypatch, way, cause):
    app = App(url, lanes={"own": LaneSpec("own", 1, "thread" if "blocking" in way else "async", resources={"gpu": 1})})
    if cause == "too many waits":
        monkeypatch.setattr(connection, "_MAX_PARKED", 0)
        monkeypatch.setattr(core_functions, "SUSPEND_AFTER_S", 0.01)
    resources = {"gpu": 1} if cause == "resources" else {}
    app.scheduler.add_handler("parent", getattr(app, way), lane="own", resources=resources)
    async with app.scheduler as scheduler:
        tasks = [await scheduler.submit("parent", concurrency_key=key) for key in "aab"]
        for task in tasks[::2]:
            await eventually(task.status, lambda status: status.state == "pending")
        await eventually(tasks[1].why, lambda why: why.cause == "concurrency_key")
        assert app.asked == 2
        app.answer.set()
        await finish(tasks)
        ends = [(await task.status()).ended_at for task in tasks[:2]]
    assert ends == sorted(ends)


@pytest.mark.parametrize("while_stopped", [False, True])
async def test_a_key_is_kept_across_a_restart_until_its_task_is_cancelled(url, while_stopped):
    app = App(url, grace_s=3600)

    @app.scheduler.handler()
    async def parent(context: Context):
        await context.call("ask", "model/chat", PROMPT, delay_s=3600)

    async with app.scheduler as scheduler:
        first = await scheduler.submit("parent", concurrency_key="chat")
        await eventually(first.steps)
        second = await scheduler.submit("probe", concurrency_key="chat")
    async with scheduler:
        await eventually(second.why, lambda why: why.cause == "concurrency_key")
        if not while_stopped:
            await first.cancel()
            await second.result(TIMEOUT_S)
    if while_stopped:
        async with AsyncClient(url) as client:
            await client.cancel(first.id)
        async with scheduler:
            await second.result(TIMEOUT_S)


@pytest.mark.slow
async def test_a_function_in_a_process_pool_keeps_its_slot(url):
    app = App(url, lanes={"process": 1})
    app.scheduler.add_handler("parent", functions.ask_chat, lane="process", keep_slot=True)
    async with app.scheduler as scheduler:
        tasks = [await scheduler.submit("parent") for _ in range(2)]
        await eventually(tasks[1].why, lambda why: "keep_slot" in why.detail)
        app.answer.set()
        await finish(tasks)


@pytest.mark.parametrize(
    "settings, options, warnings",
    [
        ({}, {"concurrency_key": "chat", "concurrency_limit": 4}, 0),
        ({"lanes": {"thread": 2}}, {}, 1),
        ({"lanes": {"thread": 4}}, {}, 0),
        ({"lanes": {"thread": 2}}, {"concurrency_key": "chat", "keep_slot": False}, 0),
    ],
)
async def test_an_overlap_is_logged_once_unless_the_option_is_set(url, capfd, settings, options, warnings):
    app = App(url, **settings)
    app.scheduler.add_handler("parent", app.by_blocking_call, **options)
    async with app.scheduler as scheduler:
        tasks = [await scheduler.submit("parent") for _ in range(4)]
        await eventually(lambda: app.asked == 4)
        app.answer.set()
        await finish(tasks)
    assert capfd.readouterr().err.count("keep_slot=True") == warnings


async def test_a_client_that_waits_for_another_tenant_stays_in_the_quota(url):
    app = App(url, limits=[Limit("tenant:*", {"tasks": 1})])
    app.scheduler.add_handler("parent", app.by_client)
    async with app.scheduler as scheduler:
        await scheduler.submit("parent", {"tenant": "shared", "handler": "function"}, tenant="acme")
        await eventually(lambda: app.asked)
        # This later wait is seen, so the first has been looked up by then.
        await scheduler.submit("parent", {"tenant": "own", "handler": "function"}, tenant="own")
        await eventually(lambda: app.asked == 2)
        assert (await (await scheduler.submit("probe", tenant="acme")).why()).limit == "tenant:acme"


@pytest.mark.parametrize("holder, is_blamed", [("function", True), ("model/chat", False)])
async def test_an_online_call_that_expires_says_if_tasks_fill_the_quota(url, capfd, holder, is_blamed):
    app = App(url, limits=[Limit("tenant:acme", {"tasks": 1})])
    cause = "the tenant 'acme' fills its quota (running = 1) with its own tasks"
    async with app.scheduler as scheduler:
        await scheduler.submit(holder, PROMPT, tenant="acme")
        for _ in range(2):
            call = await scheduler.submit("model/chat", PROMPT, tenant="acme", transient=True, expires_at=1)
            with pytest.raises(TaskFailed) as raised:
                await call.result(TIMEOUT_S)
            assert (cause in raised.value.message) == is_blamed
    assert capfd.readouterr().err.count(cause) == is_blamed


def test_keep_slot_must_be_a_boolean(url):
    with pytest.raises(InvalidInput, match="keep_slot: must be True or False"):
        Scheduler(url).add_handler("parent", print, keep_slot="yes")
