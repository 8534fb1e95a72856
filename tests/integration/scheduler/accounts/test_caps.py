"""A cap covers all the work that the capped work starts, and so does its usage."""

import asyncio

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.scheduler.accounts.conftest import PRICE, asking, questions
from tests.integration.scheduler.accounts.handlers import WAYS, start
from tests.polling import eventually
from wsaios import AsyncClient, Client, Context, Scheduler, Settings, errors
from wsaios.kernel.costs.accounts import ACCOUNTS, Terms
from wsaios.kernel.costs.usage import Cap
from wsaios.scheduler.core.state import lineages
from wsaios.scheduler.requests import ScanRecords
from wsaios.scheduler.service.accounts import AccountReader
from wsaios.sdk.embedded.scheduler import view_of


@pytest.fixture
def parent(scheduler, url):
    @scheduler.handler(max_attempts=1)
    async def parent(way: str = "submit_many", count: int = 20):
        await start(scheduler, way, count, url)


async def stopped(run):
    async def check():
        view = await run.status()
        return view if view.stopped else None

    return await eventually(check)


@pytest.mark.usefixtures("parent")
@pytest.mark.parametrize("way", WAYS)
async def test_a_tasks_cap_stops_what_it_starts_and_its_usage_is_the_bill(scheduler, service, way):
    await scheduler.publish(asking(20))
    task = await scheduler.submit("parent", {"way": way}, max_cost=5, tenant="acme")
    with pytest.raises(errors.TaskFailed, match=f"{task.id} has cost 5.00, which reaches its max_cost of 5"):
        await task.result(LIMIT_S)
    assert len(service.bill) == (await task.status()).usage.cost == 5
    assert {each.tenant for each in await scheduler.tasks()} == {"acme"}


@pytest.mark.usefixtures("parent")
async def test_a_map_that_stopped_at_one_tasks_cap_continues_under_anothers(scheduler, service):
    with pytest.raises(errors.TaskFailed):
        await (await scheduler.submit("parent", {"way": "map"}, max_cost=5)).result(LIMIT_S)
    second = await scheduler.submit("parent", {"way": "map"}, max_cost=50)
    await second.result(LIMIT_S)
    assert (len(service.bill), (await second.status()).usage.cost) == (20, 15)


@pytest.mark.usefixtures("parent")
@pytest.mark.parametrize("outer, inner", [(3, 6), (6, 3)])
async def test_the_tightest_of_nested_caps_binds(scheduler, service, outer, inner):
    @scheduler.handler(max_attempts=1)
    async def top(context: Context):
        await context.call("child", "parent", max_cost=inner)

    task = await scheduler.submit("top", max_cost=outer)
    with pytest.raises(errors.TaskFailed, match="max_cost of 3"):
        await task.result(LIMIT_S)
    (step,) = await task.steps()
    assert len(service.bill) == step.usage.cost == (await task.status()).usage.cost == 3
    assert (await scheduler.batches())[0].parent == step.child


@pytest.mark.usefixtures("parent")
@pytest.mark.parametrize(
    "step", [asking(20)["steps"][0], {"id": "a", "handler": "parent"}, {"id": "a", "workflow": "asking"}]
)
async def test_a_run_pauses_at_its_cap_and_continues_when_that_is_raised(scheduler, service, step):
    await scheduler.publish(asking(20))
    run = await scheduler.run_workflow({"name": "capped", "steps": [step]}, max_cost=5)
    view = await stopped(run)
    assert (view.state, view.stopped) == ("paused", f"{run.id} has cost 5.00, which reaches its max_cost of 5")
    assert len(service.bill) == view.usage.cost == view.max_cost == 5
    with pytest.raises(errors.NotPossible, match="raise that cap"):
        await scheduler.resume(run.id)
    await scheduler.update_run(run.id, max_cost=20)
    view = await run.wait(LIMIT_S)
    assert (view.state, view.stopped, view.usage.cost, len(service.bill)) == ("succeeded", None, 20, 20)


async def test_a_run_that_pauses_while_its_status_is_read_is_not_both_running_and_stopped(scheduler, monkeypatch):
    workflow = asking(6)
    workflow["steps"][0]["depends_on"] = ["start"]
    workflow["steps"].append({"id": "start", "wait_for": {"event": "go"}})
    run = await scheduler.run_workflow(workflow, max_cost=3)
    read = AccountReader.statement

    async def read_after_the_pause(*arguments):
        monkeypatch.setattr(AccountReader, "statement", read)
        await run.signal("go")
        await stopped(run)
        return await read(*arguments)

    monkeypatch.setattr(AccountReader, "statement", read_after_the_pause)
    view = await run.status()
    assert (view.state, view.stopped, view.stopped_by, view.usage.cost) == ("running", None, None, 3)


async def test_a_cap_that_is_raised_while_no_scheduler_runs_takes_effect_in_the_next(url, service):
    def new_scheduler():
        made = Scheduler(url, grace_s=0)
        made.add_model("chat", base_url=service.url, price=PRICE)
        return made

    async with new_scheduler() as scheduler:
        run = await scheduler.run_workflow(asking(6), max_cost=3)
        await stopped(run)
    async with AsyncClient(url) as client:
        await client.update_run(run.id, max_cost=6)
    async with new_scheduler() as scheduler:
        assert (await scheduler.run_end(run.id, timeout_s=LIMIT_S)).usage.cost == len(service.bill) == 6


async def test_a_run_with_a_cap_calls_no_model_without_a_price(scheduler, service):
    scheduler.add_model("unpriced", base_url=service.url)
    inner = {"name": "inner", "steps": [{"id": "ask", "model": "unpriced", "args": {"prompt": "hello"}}]}
    with pytest.raises(errors.InvalidInput, match="model/unpriced has no price"):
        await scheduler.run_workflow(inner, max_cost=5)
    await scheduler.publish(inner)
    run = await scheduler.run_workflow({"name": "outer", "steps": [{"id": "a", "workflow": "inner"}]}, max_cost=5)
    with pytest.raises(errors.RunFailed, match="model/unpriced has no price"):
        await run.result(LIMIT_S)
    assert not service.requests


async def test_a_cap_that_was_stored_without_needing_prices_keeps_its_terms(scheduler, service, monkeypatch):
    @scheduler.handler()
    async def asks(context: Context):
        return await context.call("ask", "model/unpriced", {"prompt": "hello"})

    monkeypatch.setattr(lineages, "Terms", lambda max_cost, **_: Terms(max_cost))
    scheduler.add_model("unpriced", base_url=service.url)
    assert await (await scheduler.submit("asks", max_cost=5)).result(LIMIT_S) == "HELLO"


async def test_a_cap_on_tokens_needs_no_price(scheduler, service):
    @scheduler.handler()
    async def asks(context: Context):
        return await context.call("ask", "model/unpriced", {"prompt": "hello"})

    scheduler.add_model("unpriced", base_url=service.url)
    batch = await scheduler.submit_many("asks", [{}], token_budget=500)
    assert (await batch.wait(LIMIT_S)).ended == {"succeeded": 1}


@pytest.mark.parametrize(
    "kind",
    ["task", "task without a context", "batch", "goal", "quota", "run", "triggered task", "triggered batch"],
)
async def test_no_model_without_a_price_is_called_under_a_cap_on_cost(scheduler, service, kind):
    outcomes = asyncio.Queue()

    @scheduler.handler()
    async def plain():
        task = await scheduler.submit("model/unpriced", {"prompt": "hello"})
        outcomes.put_nowait(await asyncio.gather(task.result(), return_exceptions=True))

    @scheduler.handler()
    async def asks(context: Context):
        await plain()

    scheduler.add_model("unpriced", base_url=service.url)
    if kind.startswith("task"):
        await scheduler.submit("asks" if kind == "task" else "plain", max_cost=5)
    elif kind == "batch":
        await scheduler.submit_many("asks", [{}], max_cost=5)
    elif kind == "goal":
        scheduler.goals.add("ask", budget={"cost": 5}, strategies=[{"actions": ["asks"]}])
    elif kind == "quota":
        await scheduler.set_quota("acme", cost=5)
        await scheduler.submit("asks", tenant="acme")
    elif kind == "run":
        await scheduler.run_workflow({"name": "job", "steps": [{"id": "a", "handler": "asks"}]}, max_cost=5)
    else:
        rows = {"rows": [{}]} if kind == "triggered batch" else {}
        await scheduler.triggers.on_event("go", "asks", max_cost=5, **rows)
        await scheduler.emit("go")
    (outcome,) = await asyncio.wait_for(outcomes.get(), LIMIT_S)
    assert "model/unpriced has no price" in str(outcome)
    assert not service.requests


async def test_a_run_without_a_cap_shows_its_usage_and_cannot_be_given_one(scheduler):
    run = await scheduler.run_workflow(asking(3))
    assert (await run.wait(LIMIT_S)).usage.cost == (await scheduler.runs())[0].usage.cost == 3
    with pytest.raises(errors.InvalidInput, match="was started without one"):
        await scheduler.update_run(run.id, max_cost=9)


@pytest.mark.parametrize("kind", ["run", "batch"])
async def test_a_task_says_which_cap_holds_the_work_that_it_waits_for(scheduler, kind):
    @scheduler.handler()
    async def waits():
        if kind == "run":
            await (await scheduler.run_workflow(asking(9), max_cost=2)).result()
        else:
            await scheduler.wait((await scheduler.submit_many("model/chat", questions(9), max_cost=2)).id)

    async def explained():
        why = await scheduler.why(task.id)
        return why.detail if why.cause == "cap" else None

    task = await scheduler.submit("waits")
    detail = await eventually(explained)
    assert f"it has started {kind}_" in detail
    assert "reaches its max_cost of 2" in detail


async def test_the_children_of_rows_count_towards_their_batchs_cap(scheduler, service):
    @scheduler.handler()
    async def row(context: Context):
        for turn in range(3):
            await context.call("turn", "model/chat", {"prompt": f"turn {turn}"})

    async def has_stopped():
        return (await scheduler.batch_status(batch.id)).stopped

    batch = await scheduler.submit_many("row", [{}] * 4, max_cost=5)
    assert (await eventually(has_stopped)).reason == "cap"
    assert len(service.bill) == 5
    await scheduler.update_batch(batch.id, max_cost=100)
    await scheduler.resume(batch.id)
    assert (await scheduler.wait(batch.id, timeout_s=LIMIT_S)).ended == {"succeeded": 4}
    assert len(service.bill) == 12


@pytest.mark.usefixtures("parent")
@pytest.mark.parametrize("strategy", [{"actions": ["parent"]}, {"workflow": "asking"}])
async def test_a_goals_budget_stops_its_running_cycle(scheduler, service, strategy):
    async def expired():
        return scheduler.goals.get(goal)["state"] == "expired"

    await scheduler.publish(asking(20))
    goal = scheduler.goals.add("ask", budget={"cost": 4}, strategies=[strategy])
    await eventually(expired)
    (cycle,) = await scheduler.goal_cycles(goal)
    assert len(service.bill) == cycle.cost == scheduler.goals.get(goal)["spent"]["cost"] == 4
    assert "reaches its budget of 4" in cycle.error


@pytest.mark.usefixtures("parent")
@pytest.mark.parametrize(
    "target", [{"handler": "parent"}, {"handler": "model/chat", "rows": questions(9)}, {"workflow": "asking"}]
)
async def test_a_triggers_cap_is_for_each_firing_and_an_event_passes_no_account_on(scheduler, service, target):
    @scheduler.handler()
    async def emits():
        await scheduler.emit("go")

    async def all_stopped():
        batches = [each for each in await scheduler.batches() if each.stopped]
        return len([*batches, *(each for each in await scheduler.runs() if each.stopped)]) == 2

    await scheduler.publish(asking(9))
    options = {name: value for name, value in target.items() if name != "handler"}
    await scheduler.triggers.on_event("go", target.get("handler"), **options, max_cost=3)
    for _ in range(2):
        task = await scheduler.submit("emits", max_cost=1)
        await task.result(LIMIT_S)
    await eventually(all_stopped)
    assert (len(service.bill), (await task.status()).usage) == (6, None)


async def test_handlers_that_spend_nothing_all_start_at_once_under_a_cap(scheduler):
    barrier = asyncio.Barrier(8)

    @scheduler.handler()
    async def meet():
        await barrier.wait()

    steps = [{"id": f"step{number}", "handler": "meet"} for number in range(8)]
    assert (
        await (await scheduler.run_workflow({"name": "free", "steps": steps}, max_cost=1)).wait(LIMIT_S)
    ).usage is None


async def test_a_quota_in_the_settings_holds_a_tenants_calls(url, service):
    async with Scheduler(url, settings=Settings(quotas={"acme": Cap.of(None, 1, "month")}, grace_s=0)) as scheduler:
        scheduler.add_model("chat", base_url=service.url, price=PRICE)
        await (await scheduler.submit("model/chat", {"prompt": "first"}, tenant="acme")).result(LIMIT_S)
        second = await scheduler.submit("model/chat", {"prompt": "second"}, tenant="acme")
        await (await scheduler.submit("model/chat", {"prompt": "third"}, tenant="other")).result(LIMIT_S)
        assert "quota" in str(await second.why())
    assert service.prompts == ["first", "third"]


async def test_a_caller_cannot_name_an_account(scheduler, url):
    scheduler.add_handler("free", lambda: 1)
    named = {"started_by": [[(await scheduler.submit("free", max_cost=1)).id], []]}
    async with AsyncClient(url) as client:
        for submission in (client.submit("free", **named), client.run_workflow(asking(1), **named)):
            with pytest.raises(errors.InvalidInput, match="unknown option"):
                await submission


async def test_pruning_deletes_the_accounts_of_pruned_work_and_keeps_caps_for_a_time(url):
    async def only_the_cap_is_left():
        await scheduler._wiring.pruning.round(0)  # noqa: SLF001  # its rounds come every ten minutes
        records = await view_of(scheduler).ask(ScanRecords(ACCOUNTS, "", "", 10, descending=False))
        return all(each.key.startswith(capped.id) and each.expires_us for each in records) and len(records) == 2

    async with Scheduler(url, settings=Settings(retention_s=0, grace_s=0)) as scheduler:

        @scheduler.handler()
        async def paid(context: Context):
            context.used(cost=1)

        flow = {"name": "flow", "steps": [{"id": "one", "handler": "paid"}]}
        await (await scheduler.run_workflow(flow)).result(LIMIT_S)
        await (capped := await scheduler.run_workflow(flow, max_cost=5)).result(LIMIT_S)
        await eventually(only_the_cap_is_left)


@pytest.mark.parametrize("later_cap", [None, 2])
async def test_the_cap_of_a_deleted_batch_still_binds_the_work_that_its_rows_started(url, service, later_cap):
    first = Scheduler(url, grace_s=0)

    @first.handler()
    async def row(context: Context):
        context.used(cost=1)
        return [(await first.submit("model/chat", each)).id for each in questions(8)]

    async with first:
        batch = await first.submit_many("row", [{}], max_cost=4)
        (tasks,) = [await each.result(LIMIT_S) for each in batch]
        if later_cap:
            await first.update_batch(batch.id, max_cost=later_cap)
        await first.delete_batch(batch.id)
    second = Scheduler(url, grace_s=0)
    second.add_model("chat", base_url=service.url, price=PRICE, running=1)
    async with second:
        with pytest.raises(errors.TaskFailed, match="MaxCostReached"):
            await second.result(tasks[-1], timeout_s=LIMIT_S)
    assert len(service.bill) == (later_cap or 4) - 1


async def test_a_goal_counts_the_rows_of_its_workflows_batch_once(scheduler, service):
    async def expired():
        return scheduler.goals.get(goal)["state"] == "expired"

    step = {"id": "ask", "model": "chat", "foreach": "[1, 2, 3]", "prompt": "on {item}"}
    await scheduler.publish({"name": "rows", "steps": [step]})
    goal = scheduler.goals.add("ask", budget={"cost": 3}, strategies=[{"workflow": "rows"}])
    await eventually(expired)
    assert len(service.bill) == scheduler.goals.get(goal)["spent"]["cost"] == 3


async def test_other_work_and_other_ledgers_stay_independent_of_a_handlers_task(scheduler, url, tmp_path):
    scheduler.add_handler("audit", lambda: None)

    @scheduler.handler()
    async def order():
        async with AsyncClient(url) as own, AsyncClient(f"sqlite:///{tmp_path}/other.db") as other:
            tasks = [
                await own.submit("model/chat", {"prompt": "hello"}),
                await own.submit("audit"),
                await other.submit("model/chat", {"prompt": "hello"}),
            ]
            return [(await task.status()).tenant for task in tasks]

    assert await (await scheduler.submit("order", tenant="acme")).result(LIMIT_S) == ["acme", "default", "default"]


async def test_a_model_call_that_would_block_the_leaders_loop_is_refused(postgres, service):
    url = postgres.fresh()
    async with Scheduler(url, grace_s=0) as scheduler:
        scheduler.add_model("chat", base_url=service.url)

        @scheduler.handler(max_attempts=1)
        async def blocks():
            with Client(url) as client:
                client.submit("model/chat", {"prompt": "hello"})

        with pytest.raises(errors.TaskFailed, match="blocking the scheduler's event loop"):
            await (await scheduler.submit("blocks")).result(LIMIT_S)
