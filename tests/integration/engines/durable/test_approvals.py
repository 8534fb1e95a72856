"""An approval covers what the person saw, also if the code changes while the task waits."""

import asyncio
from itertools import count

import pytest
from pydantic import BaseModel

from tests.integration.engines.durable.conftest import LIMIT_S, suspended
from tests.integration.engines.durable.helpers import has_step, log_reader, twice
from tests.polling import eventually
from wsaios import Context, RetryAfter
from wsaios.kernel.errors import InvalidInput, TaskFailed


class Mail(BaseModel):
    to: set[int]


async def across_a_deploy(scheduler, function, *, restarts_before_answer=False):
    """Run `function` as the old code until it waits for ``approval``. Approve, and continue with the new code."""
    deploy = asyncio.Event()
    starts = count()

    async def handler(context: Context):
        if next(starts):
            return await function(context, True)
        old_code = asyncio.create_task(function(context, False))
        await deploy.wait()
        if not restarts_before_answer:
            await old_code
        raise RetryAfter(0)

    scheduler.add_handler("reply", handler)
    task = await scheduler.submit("reply")
    await has_step(task, "approval", "waiting")
    deploy.set()
    if restarts_before_answer:
        await has_step(task, "new draft")
    await task.signal("approval", "first answer")
    return task


@pytest.mark.parametrize("restarts_before_answer", [False, True])
@pytest.mark.parametrize("kind", ["step", "call"])
async def test_a_renamed_step_fails_the_task_and_a_replay_asks_about_the_new_draft(
    scheduler, kind, restarts_before_answer
):
    drafts = []

    def write():
        drafts.append(f"draft {len(drafts) + 1}")
        return drafts[-1]

    async def function(context, is_new):
        name = "new draft" if is_new else "draft"
        draft = await (context.step(name, write) if kind == "step" else context.call(name, "write"))
        return [draft, await context.wait_for("approval", show={"draft": draft})]

    scheduler.add_handler("write", write)
    task = await across_a_deploy(scheduler, function, restarts_before_answer=restarts_before_answer)
    with pytest.raises(TaskFailed, match=r"'approval'.*replay the task"):
        await task.result(LIMIT_S)

    await scheduler.replay(task.id)
    await has_step(task, "approval", "waiting")
    assert [step.show for step in await task.steps() if step.name == "approval"] == [{"draft": "draft 2"}]
    await task.signal("approval", "second answer")
    assert await scheduler.result(task.id, timeout_s=LIMIT_S) == ["draft 2", "second answer"]


@pytest.mark.parametrize(
    "before, after, stands",
    [
        ({"amount": 5}, {"amount": 5}, True),
        ({"amount": 5, "old": 1}, {"amount": 5, "new": 2}, True),
        ({"items": [{"amount": 5}]}, {"items": [{"amount": 5, "tax": 1}]}, True),
        (None, {"amount": 5}, True),
        ({"amount": 5}, None, True),
        ("draft", "another draft", False),
        ({"items": [{"amount": 5}]}, {"items": [{"amount": 6}]}, False),
        ({"items": [5]}, {"items": [5, 6]}, False),
        ({"amount": None}, {"amount": 5}, False),
        ({"to": [8, 0]}, {"to": [0, 8]}, False),
        ({"to": [8, 1]}, {"to": {0, 8}}, False),
        ({"to": [2, 1]}, {"to": {1, 2}}, True),
        ([{"to": [2, 1]}], [Mail(to={1, 2})], True),
        ([[2, 1], [3]], {frozenset({1, 2}), frozenset({3})}, True),
    ],
)
async def test_after_a_new_step_only_a_changed_value_voids_the_approval(scheduler, before, after, stands):
    async def function(context, is_new):
        if is_new:
            await context.step("added", int)
        try:
            return await context.wait_for("approval", show=after if is_new else before)
        except InvalidInput:
            return "void"

    task = await across_a_deploy(scheduler, function)

    assert await task.result(LIMIT_S) == ("first answer" if stands else "void")


async def test_a_step_that_was_added_in_an_earlier_start_voids_the_approval_too(scheduler):
    restarts = [RetryAfter(0)]

    async def function(context, is_new):
        amount = await context.step("discount", lambda: 4) if is_new else 5
        if is_new and restarts:
            raise restarts.pop()
        return await context.wait_for("approval", show=amount)

    task = await across_a_deploy(scheduler, function)

    with pytest.raises(TaskFailed, match="'approval'"):
        await task.result(LIMIT_S)


async def test_a_regular_function_is_checked_too(scheduler):
    step_names = ["draft", "new draft", "new draft"]

    def reply(context: Context):
        name = step_names.pop(0)
        context.blocking.wait_for("approval", show=context.blocking.step(name, lambda: name))
        raise RetryAfter(0)

    scheduler.add_handler("reply", reply)
    task = await scheduler.submit("reply")
    await task.signal("approval", True)

    with pytest.raises(TaskFailed, match="'approval' was answered for other values"):
        await task.result(LIMIT_S)


async def test_live_data_in_show_keeps_the_approval_if_no_step_before_the_wait_is_new(scheduler):
    clock = count()

    async def function(context, is_new):
        await context.step("draft", str)
        await context.call_many("nothing", "write", [])

        async def ask():
            return await context.wait_for("approval", show={"at": next(clock)})

        _, answer = await asyncio.gather(context.step("beside" if is_new else "old", int), ask())
        return answer

    task = await across_a_deploy(scheduler, function)

    assert await task.result(LIMIT_S) == "first answer"


async def test_items_that_overtake_each_other_after_a_restart_keep_their_approvals(scheduler):
    clock = count()
    orders = iter(["ab", "ba"])

    async def function(context):
        first, second = next(orders)
        first_has_asked = asyncio.Event()

        async def review(item):
            if item == second:
                await first_has_asked.wait()
            await context.step(f"draft {item}", str)
            answer = await context.wait_for(item, show={"at": next(clock)})
            await context.step(f"send {item}", str)
            first_has_asked.set()
            return answer

        return await asyncio.gather(review(first), review(second))

    seen = twice(scheduler, function)
    task = await scheduler.submit("twice")
    for item in "ab":
        await task.signal(item, item)
    await task.result(LIMIT_S)

    assert seen == [["a", "b"], ["b", "a"]]


@pytest.mark.parametrize(
    "beside, is_busy_when_asked",
    [("sibling", False), ("sibling", True), ("child", False), ("child", True), ("parent", True)],
)
async def test_work_beside_a_wait_may_overtake_it_after_a_restart(scheduler, beside, is_busy_when_asked):
    clock = count()
    asked = asyncio.Event()
    rendering = asyncio.Event()
    is_first = iter([True, False])

    async def render():
        rendering.set()
        await asked.wait()

    async def function(context):
        is_first_start = next(is_first)
        prepared = asyncio.Event()

        async def prepare():
            await (context.step("render", render) if is_busy_when_asked else render())
            await context.step("upload", lambda: "url")
            prepared.set()

        async def ask():
            await (rendering if is_first_start else prepared).wait()
            return await context.wait_for("approval", show={"at": next(clock)})

        if beside != "sibling":
            await context.step("draft", str)
        in_task, inline = (ask, prepare) if beside == "parent" else (prepare, ask)
        other = asyncio.create_task(in_task())
        await (asyncio.create_task(inline()) if beside == "sibling" else inline())
        await other

    seen = twice(scheduler, function)
    task = await scheduler.submit("twice")
    await has_step(task, "approval", "waiting")
    asked.set()
    await has_step(task, "upload")
    await task.signal("approval", True)
    await task.result(LIMIT_S)

    assert len(seen) == 2


@pytest.mark.parametrize("change, restarts_before_answer", [("added", False), ("renamed", False), ("renamed", True)])
async def test_a_new_step_in_an_awaited_task_voids_the_approval(scheduler, change, restarts_before_answer):
    restarts = [RetryAfter(0)] if restarts_before_answer else []

    async def function(context, is_new):
        names = {"added": ["draft", "new draft"], "renamed": ["new draft"]}[change] if is_new else ["draft"]
        drafts = await asyncio.gather(*(context.step(name, str, name) for name in names))
        if is_new and restarts:
            raise restarts.pop()
        return await context.wait_for("approval", show=drafts[-1])

    task = await across_a_deploy(scheduler, function, restarts_before_answer=restarts_before_answer)

    with pytest.raises(TaskFailed, match="'new draft' did not precede it"):
        await task.result(LIMIT_S)


async def in_own_chain(_context, limit, ask):
    return await ask(await limit())


async def in_gather(context, limit, ask):
    amount, _ = await asyncio.gather(limit(), context.step("look up", int))
    return await ask(amount)


async def beside_a_slower_step(context, limit, ask):
    amount, _ = await asyncio.gather(limit(), context.sleep("pause", 0.05))
    return await ask(amount)


async def before_a_task(_context, limit, ask):
    return await asyncio.create_task(ask(await limit()))


async def for_each_item(context, limit, ask):
    answer, _ = await asyncio.gather(in_own_chain(context, limit, ask), context.step("other item", int))
    return answer


async def before_another_step(context, limit, ask):
    amount = await limit()
    await context.step("notify", int)
    return await ask(amount)


@pytest.mark.parametrize(
    "shape", [in_own_chain, in_gather, beside_a_slower_step, before_a_task, for_each_item, before_another_step]
)
async def test_a_removed_step_voids_the_approval_and_one_replay_asks_again(scheduler, shape):
    clock = count()

    async def function(context, is_new):
        async def limit():
            return 500 if is_new else await context.step("limit", int, 50)

        async def ask(amount):
            return [amount, await context.wait_for("approval", show={"amount": amount, "at": next(clock)})]

        await context.step("load", int)
        return await shape(context, limit, ask)

    task = await across_a_deploy(scheduler, function)
    with pytest.raises(TaskFailed, match="'limit' no longer precedes it"):
        await task.result(LIMIT_S)

    await scheduler.replay(task.id)
    await suspended(task)
    await task.signal("approval", "second answer")
    assert await scheduler.result(task.id, timeout_s=LIMIT_S) == [500, "second answer"]


async def test_a_removed_step_voids_the_approval_of_a_regular_function(scheduler):
    is_new = iter([False, True])

    def refund(context: Context):
        amount = 500 if next(is_new) else context.blocking.step("limit", int, 50)
        context.blocking.step("notify", int)
        context.blocking.wait_for("approval", show=amount)
        raise RetryAfter(0)

    scheduler.add_handler("refund", refund)
    task = await scheduler.submit("refund")
    await task.signal("approval", True)

    with pytest.raises(TaskFailed, match="'limit' no longer precedes it"):
        await task.result(LIMIT_S)


@pytest.mark.parametrize("result, shows_clock", [(1, False), (None, True)])
async def test_a_removed_step_that_cannot_have_changed_the_values_keeps_the_approval(scheduler, result, shows_clock):
    clock = count()

    async def function(context, is_new):
        if not is_new:
            await context.step("removed", lambda: result)
        return await context.wait_for("approval", show={"at": next(clock) if shows_clock else 0})

    task = await across_a_deploy(scheduler, function)

    assert await task.result(LIMIT_S) == "first answer"


@pytest.mark.parametrize("beside", ["child", "sibling", "parent", "earlier sibling"])
async def test_work_beside_a_wait_may_fall_behind_it_after_a_restart(scheduler, beside):
    clock = count()
    is_first = iter([True, False])

    async def function(context):
        is_first_start = next(is_first)
        drafting = asyncio.Event()
        uploaded = asyncio.Event()
        answered = asyncio.Event()

        async def draft():
            drafting.set()
            await uploaded.wait()

        async def upload():
            await (drafting if is_first_start else answered).wait()
            await context.step("upload", lambda: "url")
            uploaded.set()

        async def wait():
            await context.wait_for("approval", show={"at": next(clock)})
            answered.set()

        async def ask():
            await context.step("draft", draft)
            await (asyncio.create_task(wait()) if beside == "earlier sibling" else wait())

        in_task, inline = (ask, upload) if beside == "parent" else (upload, ask)
        other = asyncio.create_task(in_task())
        await (asyncio.create_task(inline()) if beside == "sibling" else inline())
        await other

    seen = twice(scheduler, function)
    task = await scheduler.submit("twice")
    await task.signal("approval", True)
    await task.result(LIMIT_S)

    assert len(seen) == 2


@pytest.mark.parametrize("begins_at_once", [False, True])
async def test_work_beside_a_gather_may_fall_behind_the_next_wait_after_a_restart(scheduler, begins_at_once):
    clock = count()
    is_first = iter([True, False])

    async def function(context):
        is_first_start = next(is_first)
        drafting = asyncio.Event()
        uploaded = asyncio.Event()
        answered = asyncio.Event()

        async def draft():
            drafting.set()
            await uploaded.wait()

        async def upload():
            if begins_at_once:
                await context.step("connect", int)
            await (drafting if is_first_start else answered).wait()
            await context.step("upload", lambda: "url")
            uploaded.set()

        await context.step("load", int)
        other = asyncio.create_task(upload())
        await asyncio.gather(context.step("draft", draft), context.step("look up", int))
        await context.wait_for("approval", show={"at": next(clock)})
        answered.set()
        await other

    seen = twice(scheduler, function)
    task = await scheduler.submit("twice")
    await task.signal("approval", True)
    await task.result(LIMIT_S)

    assert len(seen) == 2


class Refund:
    """A task whose amount comes from a step that is named after the deployed amount."""

    def __init__(self, scheduler, ask):
        self.amount = 40
        self._scheduler = scheduler
        self._ask = ask
        self._deployed = asyncio.Event()
        self._restarted = asyncio.Event()
        self._may_start = asyncio.Event()
        self._may_start.set()

    async def start(self):
        async def function(context):
            amount = await context.step(f"look up {self.amount}", int, self.amount)
            await self._ask(context, {"amount": amount})
            return amount

        async def refund(context: Context):
            self._restarted.set()
            await self._may_start.wait()
            self._deployed.clear()
            code = asyncio.create_task(function(context))
            deploy = asyncio.create_task(self._deployed.wait())
            await asyncio.wait([code, deploy], return_when=asyncio.FIRST_COMPLETED)
            deploy.cancel()
            if code.done():
                return code.result()
            raise RetryAfter(0)

        self._scheduler.add_handler("refund", refund)
        self.task = await self._scheduler.submit("refund")

    async def deploy_and_answer(self, amount, *events):
        """Start again with other code, which runs once the events have arrived, and expect the task to fail."""
        self.amount = amount
        self._may_start.clear()
        self._restarted.clear()
        self._deployed.set()
        await self._restarted.wait()
        for event in events:
            await self.task.signal(event, True)
        self._may_start.set()
        with pytest.raises(TaskFailed, match=r"answered for other values.*new idempotency key.*replay it from"):
            await self._scheduler.result(self.task.id, timeout_s=LIMIT_S)

    async def asks(self, **amounts):
        async def check():
            waiting = [step for step in await self.task.steps() if step.state == "waiting"]
            return {step.name: step.show["amount"] for step in waiting} == amounts

        await eventually(check, timeout_s=LIMIT_S)


async def ask_once(context, show):
    await context.wait_for("a", show=show)


async def ask_together(context, show):
    await asyncio.gather(*(context.wait_for(person, show=show) for person in "abc"))


async def ask_in_turn(context, show):
    for person in "abc":
        await context.wait_for(person, show=show)


async def test_a_second_answer_to_the_old_values_does_not_approve_the_new_ones(scheduler, capfd):
    read_log = log_reader(capfd)
    refund = Refund(scheduler, ask_once)
    await refund.start()
    await refund.asks(a=40)
    await refund.deploy_and_answer(90, "a", "a")

    await scheduler.replay(refund.task.id)

    await refund.asks(a=90)
    await eventually(lambda: "unread answers to its earlier question are dropped" in read_log())


@pytest.mark.parametrize("answered", ["a", "abc"])
async def test_one_replay_asks_everyone_again(scheduler, answered):
    refund = Refund(scheduler, ask_together)
    await refund.start()
    await refund.asks(a=40, b=40, c=40)
    await refund.deploy_and_answer(90, *answered)

    await scheduler.replay(refund.task.id)

    await refund.asks(a=90, b=90, c=90)


async def test_one_replay_also_asks_again_at_later_waits(scheduler):
    refund = Refund(scheduler, ask_in_turn)
    await refund.start()
    for person in "ab":
        await refund.task.signal(person, True)
    await refund.asks(c=40)
    await refund.deploy_and_answer(90, "c")

    await scheduler.replay(refund.task.id)

    for person in "abc":
        await refund.asks(**{person: 90})
        await refund.task.signal(person, True)
    assert await scheduler.result(refund.task.id, timeout_s=LIMIT_S) == 90


async def test_a_rollback_does_not_apply_the_new_approval_to_the_old_values(scheduler):
    refund = Refund(scheduler, ask_once)
    await refund.start()
    await refund.asks(a=40)
    await refund.deploy_and_answer(90, "a")
    await scheduler.replay(refund.task.id)
    await refund.asks(a=90)

    await refund.deploy_and_answer(40, "a")


async def test_a_handler_that_gets_a_dict_in_place_of_its_model_is_told_which_field_is_missing(scheduler, caplog):
    class Email(BaseModel):
        subject_line: str

    async def tolerant_reply(email: Email):
        return email["body"]

    scheduler.add_handler("tolerant_reply", tolerant_reply)
    task = await scheduler.submit("tolerant_reply", {"email": {"body": "text"}})

    assert await task.result(LIMIT_S) == "text"
    assert "subject_line is missing" in caplog.text
