"""After one element of a `foreach` has failed, `keep_steps` repeats only the later elements that depend on it."""

import sys

import pytest

from wsaios import AsyncClient, Context, ModelOutput, Scheduler, errors
from wsaios.kernel.ids import decode
from wsaios.kernel.ports.events import Scope
from wsaios.kernel.workflows.run import RetryPreview
from wsaios.scheduler import requests
from wsaios.scheduler.api.workflow_warnings import retry_with_warnings
from wsaios.sdk.embedded.scheduler import view_of

ORDERS = "['A', 'B', 'C']"
GOOD = "steps.check.result.filter(order, order != null)"
EACH = {"foreach": "steps.check.result", "depends_on": ["check"]}
CHECK = {
    "id": "check",
    "handler": "check",
    "foreach": ORDERS,
    "args": {"order": "${item}"},
    "on_failure": "fail_at_end",
}


class Shop:
    def __init__(self):
        self.invalid = {"B"}
        self.undeliverable = []
        self.charges = []

    async def check(self, order):
        if order in self.invalid:
            raise ValueError("invalid")
        return order

    async def note(self, order):
        self.charges.append(order)

    async def charge(self, context: Context, order, other=None):  # it is only read by an expression
        await context.step("pay", self.note, order)
        if order in self.undeliverable:
            raise ValueError("undeliverable")
        return order


@pytest.fixture
def shop():
    return Shop()


@pytest.fixture
async def scheduler(request, tmp_path, shop):
    on_postgres = getattr(request, "param", "") == "postgres"
    url = request.getfixturevalue("postgres").fresh() if on_postgres else f"sqlite:///{tmp_path}/work.db"
    async with Scheduler(str(url)) as started:
        for handler in (shop.check, shop.charge):
            started.add_handler(handler.__name__, handler, max_attempts=1)
        yield started


def charge(name="charge", order="${item}", other=None, **fields):
    return {"id": name, "handler": "charge", "args": {"order": order, "other": other}, **EACH, **fields}


def flow(*steps, name="flow"):
    return {"name": name, "steps": [CHECK, *steps]}


async def failed(scheduler, shop, definition):
    run = await scheduler.run_workflow(definition)
    assert (await run.wait(60)).state == "failed"
    shop.invalid.clear()
    shop.undeliverable.clear()
    shop.charges.clear()
    return run


async def preview(scheduler, run):
    return await view_of(scheduler).ask(requests.PreviewRetry(decode(run.id, "run"), keep_steps=True))


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"other": "steps.check.result, in words"},
        {"foreach": "steps['check'].result", "when": "run.tenant != 'steps'"},
        {"foreach": ORDERS, "order": "${steps.check.result[index]}"},
        {"other": "${steps.rate.result}", "depends_on": ["check", "rate"]},
    ],
)
async def test_only_the_element_after_the_failed_one_runs_again(scheduler, shop, fields):
    rate = {"id": "rate", "handler": "check", "args": {"order": 2}}
    run = await failed(scheduler, shop, flow(rate, charge(**fields)))
    foreseen = await preview(scheduler, run)
    assert (foreseen.restarted, foreseen.partly_kept) == (["charge[1]"], ["charge"])
    await run.retry(keep_steps=True)
    assert (await run.result(60))["charge"] == ["A", "B", "C"]
    assert shop.charges == ["B"]


@pytest.mark.parametrize(
    "fields",
    [
        {"other": "${steps.check.result}"},
        {"other": "${steps.check.result[1]}"},
        {"other": "${[1].map(index, steps.check.result[index])}"},
        {"other": "${steps.check.state}"},
        {"when": "size(steps.check.result) > 0"},
        {"foreach": GOOD, "other": "${index}"},
        {"foreach": GOOD, "other": "${steps.check.result[index]}"},
        {"foreach": GOOD, "depends_on": ["check", "reset"]},
        {"foreach": GOOD, "depends_on": ["check", "unrelated"]},
        {"foreach": f"{ORDERS}.filter(order, steps.reset.result == 2)", "depends_on": ["reset"]},
        {"foreach": ORDERS},
        {"foreach": f"size(steps.check.result) > 0 ? {ORDERS} : []"},
        {"foreach": f"size({GOOD}) == 0 ? [] : ['C', 'B', 'A']"},
        {"foreach": "['C', 'B', 'A'].filter(region, steps.check.result.exists(order, order != null))"},
        {"foreach": f"{GOOD}.filter(o, 'X' in steps.unrelated.result)", "depends_on": ["check", "unrelated"]},
        {"depends_on": ["check", "reset"]},
        {"depends_on": ["check", "unrelated"]},
    ],
)
async def test_a_step_that_depends_on_more_runs_again(scheduler, shop, fields):
    reset = {"id": "reset", "handler": "check", "args": {"order": 2}, "depends_on": ["check"]}
    unrelated = CHECK | {"id": "unrelated", "foreach": "['X', 'B', 'Y']"}
    run = await failed(scheduler, shop, flow(reset, unrelated, charge(**fields)))
    assert (await preview(scheduler, run)).restarted == ["charge"]
    await run.retry(keep_steps=True)
    await run.result(60)
    assert sorted(shop.charges) == ["A", "B", "C"]


@pytest.mark.parametrize("options", [{"from_step": "charge"}, {"keep_steps": True, "from_step": "check"}])
@pytest.mark.parametrize("foreach", ["steps.check.result", GOOD])
async def test_all_elements_are_repeated_only_from_a_named_step(scheduler, shop, options, foreach):
    run = await failed(scheduler, shop, flow(charge(foreach=foreach)))
    with pytest.raises(errors.NotPossible, match='pass keep_steps=True; to start over, pass from_step="charge"'):
        await run.retry()
    await run.retry(**options)
    await run.result(60)
    assert sorted(shop.charges) == ["A", "B", "C"]


@pytest.mark.parametrize("foreach", ["steps.charge.result", "steps.check.result"])
async def test_a_chain_keeps_its_elements_in_a_child_run(scheduler, shop, foreach):
    await scheduler.publish(flow(charge(), charge("ship", foreach=foreach, depends_on=["charge"]), name="child"))
    run = await failed(scheduler, shop, {"name": "parent", "steps": [{"id": "inner", "workflow": "child"}]})
    assert (await preview(scheduler, run)).restarted == ["inner/charge[1]", "inner/ship[1]"]
    await run.retry(keep_steps=True)
    await run.result(60)
    assert shop.charges == ["B", "B"]


async def test_a_failed_element_continues_unless_its_input_changes(scheduler, shop):
    shop.undeliverable = {None, "C"}
    run = await failed(scheduler, shop, flow(charge(on_failure="fail_at_end")))
    foreseen = await preview(scheduler, run)
    assert (foreseen.continued, foreseen.restarted) == (["charge"], ["charge[1]"])
    await run.retry(keep_steps=True)
    assert (await run.result(60))["charge"] == ["A", "B", "C"]
    assert shop.charges == ["B"]


async def test_a_failed_element_whose_options_change_is_refused(scheduler, shop):
    shop.undeliverable = {"C"}
    await scheduler.publish(flow(charge(on_failure="fail_at_end")))
    run = await failed(scheduler, shop, "flow")
    await scheduler.publish(flow(charge(timeout_s=9)))
    with pytest.raises(errors.NotPossible, match="'charge' cannot continue"):
        await run.retry(keep_steps=True, latest=True)


async def test_a_step_whose_elements_are_all_kept_finishes(scheduler, shop):
    run = await failed(scheduler, shop, flow(charge(foreach="[0]", order="${steps.check.result[index]}")))
    await run.retry(keep_steps=True)
    assert (await run.result(60))["charge"] == ["A"]
    assert not shop.charges


@pytest.mark.parametrize("scheduler", ["sqlite", "postgres"], indirect=True)
@pytest.mark.parametrize("foreach", ["steps.check.result", GOOD])
async def test_kept_elements_outlast_a_retry_that_ends_before_their_step(scheduler, shop, foreach):
    run = await failed(scheduler, shop, flow(charge(foreach=foreach)))
    await scheduler.publish({"name": "flow", "steps": [CHECK | {"on_failure": "fail"}, charge(foreach=foreach)]})
    shop.invalid = {"B"}
    await run.retry(keep_steps=True, latest=True)
    assert (await run.wait(60)).state == "failed"
    assert [view.state for view in await run.steps()] == ["failed", "pending"]
    shop.invalid.clear()
    await run.retry(keep_steps=True)
    assert (await run.result(60))["charge"] == ["A", "B", "C"]
    assert shop.charges == ["B"]


@pytest.mark.parametrize("foreach", ["steps.check.result", GOOD])
async def test_a_batch_of_a_model_asks_only_about_the_mended_element(scheduler, shop, foreach):
    class Model:
        async def generate(self, inputs):
            prompts = [given.messages[-1]["content"] for given in inputs]
            shop.charges += prompts
            return [ModelOutput(prompt.lower(), "stop", 1, 1) for prompt in prompts]

    scheduler.add_model("model", Model)
    ask = {"id": "ask", "model": "model", "prompt": "${item}", **EACH, "foreach": foreach}
    run = await failed(scheduler, shop, flow(ask))
    await run.retry(keep_steps=True)
    assert (await run.result(60))["ask"] == ["a", "b", "c"]
    assert shop.charges == ["B"]


@pytest.mark.parametrize("scheduler", ["sqlite", "postgres"], indirect=True)
async def test_a_client_previews_a_version_with_a_new_input(scheduler, shop, caplog, monkeypatch):
    steps = [CHECK, charge(other="${index + 1}")]
    await scheduler.publish({"name": "flow", "steps": steps})
    run = await failed(scheduler, shop, "flow")
    first = {"id": "first", "handler": "check", "args": {"order": "${input.sender}"}}
    await scheduler.publish({"name": "flow", "input": {"sender": {"default": "shop"}}, "steps": [first, *steps]})
    # The scheduler has imported the library. The client must not need it.
    monkeypatch.setitem(sys.modules, "cel", None)
    async with AsyncClient(scheduler.url) as client:
        await client.retry(run.id, latest=True, keep_steps=True)
    assert (await run.result(60))["charge"] == ["A", "B", "C"]
    assert "the durable functions of 'charge[1]' start over" in caplog.text
    assert len(shop.charges) == 1


async def test_a_retry_says_that_its_preview_has_failed():
    async def send(request):
        if isinstance(request, requests.PreviewRetry):
            raise errors.InvalidInput("preview", "out of order")
        return "running"

    state, (warning,) = await retry_with_warnings(send, Scope("run", 1), latest=False, keep_steps=True)
    assert state == "running"
    assert "could not find out whether durable functions start over" in warning
    assert "out of order" in warning


@pytest.mark.parametrize(
    "foreach, result, charges",
    [
        (GOOD, ["A", "B", "C"], ["B"]),
        (f"{GOOD}.map(order, 'same')", ["same"] * 3, ["same"]),
        (f"{GOOD}.map(order, {{'id': order}})", [{"id": order} for order in "ABC"], [{"id": "B"}]),
        (f"{GOOD} + ['D']", ["A", "B", "C", "D"], ["B"]),
        (f"{ORDERS}.filter(order, order in steps.check.result)", ["A", "B", "C"], ["B"]),
        (f"size({GOOD}) == 3 ? ['C'] : {GOOD}", ["C"], []),
        (f"size({GOOD}) == 3 ? [] : {GOOD}", [], []),
    ],
)
async def test_a_computed_list_keeps_the_elements_that_it_still_has(scheduler, shop, foreach, result, charges):
    run = await failed(scheduler, shop, flow(charge(foreach=foreach)))
    assert await preview(scheduler, run) == RetryPreview(partly_kept=["charge"])
    await run.retry(keep_steps=True)
    assert (await run.result(60))["charge"] == result
    assert shop.charges == charges
    assert len(await view_of(scheduler).ask(requests.RunStepItems(decode(run.id, "run"), "charge", 0, 9))) == len(
        result
    )


@pytest.mark.parametrize(
    "foreach, charges",
    [
        ("input.orders.filter(order, order.id in steps.check.result)", ["B"]),
        ("input['orders'].filter(order, order.id in steps.stock.result)", ["B"]),
        (f"{GOOD}.filter(id, id in steps.stock.result).map(id, {{'id': id}})", ["B"]),
        ("input.regions.filter(region, steps.check.result.exists(id, id != null))", ["eu"]),
    ],
)
async def test_a_filter_keeps_its_elements_only_if_the_step_that_it_tests_had_that_list(
    scheduler, shop, foreach, charges
):
    check = CHECK | {"foreach": "input.orders.map(order, order.id)"}
    stock = CHECK | {"id": "stock", "foreach": GOOD, "depends_on": ["check"]}
    tested = "stock" if "stock" in foreach else "check"
    steps = [check, stock, charge(order="${item.id}", foreach=foreach, depends_on=[tested])]
    inputs = {"orders": {"default": [{"id": order} for order in "ABC"]}, "regions": {"default": [{"id": "eu"}]}}
    run = await failed(scheduler, shop, {"name": "flow", "input": inputs, "steps": steps})
    await run.retry(keep_steps=True)
    await run.result(60)
    assert shop.charges == charges


async def test_a_run_has_a_result_if_the_list_of_its_kept_elements_fails(scheduler, shop):
    step = charge(foreach=f"size({GOOD}) == 3 ? steps.check.result[9] : {GOOD}", on_failure="continue")
    run = await failed(scheduler, shop, flow(step))
    await run.retry(keep_steps=True)
    assert await run.result(60) == {"charge": None}
    assert [view.state for view in await run.steps()] == ["succeeded", "failed"]


async def test_a_new_child_run_takes_over_from_the_failed_child_of_its_own_element(scheduler, shop):
    async def deliver(order):
        if order in shop.undeliverable:
            raise ValueError("undeliverable")

    scheduler.add_handler("note", shop.note)
    scheduler.add_handler("deliver", deliver, max_attempts=1)
    pay = {"id": "pay", "handler": "note", "args": {"order": "${input.order}"}}
    steps = [pay, pay | {"id": "deliver", "handler": "deliver", "depends_on": ["pay"]}]
    await scheduler.publish({"name": "child", "input": {"order": {}}, "steps": steps})
    children = {"id": "children", "workflow": "child", "args": {"order": "${item}"}, **EACH, "foreach": GOOD}
    await scheduler.publish(flow(children | {"on_failure": "fail_at_end"}))
    shop.undeliverable = {"C"}
    run = await failed(scheduler, shop, "flow")
    await scheduler.publish(flow(children | {"priority": 1}))
    await run.retry(keep_steps=True, latest=True)
    await run.result(60)
    assert shop.charges == ["B"]


async def test_the_preview_names_the_succeeded_steps_that_run_again(scheduler, shop):
    rate = {"id": "rate", "handler": "check", "args": {"order": 2}}
    after = rate | {"id": "after", "depends_on": ["check"]}
    await scheduler.publish(flow(rate, after, name="child"))
    others = [rate, charge(), {"id": "inner", "workflow": "child"}]
    await scheduler.publish(flow(after, *others))
    run = await failed(scheduler, shop, "flow")
    assert (await preview(scheduler, run)).repeated == ["after", "inner/after"]
    await scheduler.publish(flow(*others))
    plain = await view_of(scheduler).ask(requests.PreviewRetry(decode(run.id, "run"), latest=True))
    assert plain.repeated == ["charge", "inner/after"]
