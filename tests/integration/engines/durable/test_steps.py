"""Steps that run in the call, and what a function sees when it starts again."""

import asyncio
import dataclasses
import threading
from collections import Counter
from datetime import date

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S, suspended
from tests.integration.engines.durable.helpers import run, twice, validation_error
from tests.integration.sdk.embedded.commit_faults import Faults
from wsaios import Context, errors


@dataclasses.dataclass
class Order:
    number: int
    sent: date


class Declined(Exception):
    def __init__(self, card: str, *, code: int):
        super().__init__(f"{card} was declined")
        self.code = code


async def test_steps_run_once_and_return_their_annotated_types(scheduler):
    ran = []

    def look_up(number: int, *, day: int) -> Order:
        ran.append(threading.current_thread() is threading.main_thread())
        return Order(number, date(2030, 1, day))

    async def pair() -> "tuple[int, Order | None]":
        ran.append("pair")
        return 1, None

    async def function(context):
        return await context.step("look up", look_up, 7, day=2), await context.step("pair", pair)

    seen = twice(scheduler, function)
    await run(scheduler, "twice")
    assert seen == [(Order(7, date(2030, 1, 2)), (1, None))] * 2
    assert ran == [False, "pair"]


async def test_gathered_steps_may_come_back_in_another_order_and_with_new_ones(scheduler):
    orders, ran = iter(["abc", "cdba"]), Counter()

    async def work(name):
        ran[name] += 1
        return name.upper()

    async def function(context):
        return await asyncio.gather(*(context.step(name, work, name) for name in next(orders)))

    seen = twice(scheduler, function)
    await run(scheduler, "twice")
    assert seen == [list("ABC"), list("CDBA")]
    assert ran == Counter("abcd")


async def test_a_repeated_name_counts_up_and_each_repetition_has_a_stable_key(scheduler):
    numbers = iter(range(1000))

    async def function(context):
        found = []
        for _ in range(250):
            before = context.key("poll")
            found.append((before, await context.step("poll", lambda: [next(numbers), context.key("poll")])))
        return found

    seen = twice(scheduler, function)
    task = await scheduler.submit("twice")
    await task.result(LIMIT_S)
    assert seen[0] == seen[1]
    assert [(number, inside == before) for before, (number, inside) in seen[0]] == [(n, True) for n in range(250)]
    assert len({before for before, _ in seen[0]}) == 250
    assert [step.name for step in await task.steps()] == ["poll", *(f"poll#{n}" for n in range(2, 251))]


async def test_steps_inside_a_step_do_not_shift_the_names_of_later_ones(scheduler):
    async def function(context):
        async def outer():
            return await context.step("ask", lambda: "inner")

        return await context.step("tool", outer), await context.step("ask", lambda: "later")

    seen = twice(scheduler, function)
    await run(scheduler, "twice")
    assert seen == [("inner", "later")] * 2


async def test_two_steps_with_one_name_at_the_same_time_fail_the_task_at_once(scheduler):
    @scheduler.handler()
    async def clash(context: Context):
        await asyncio.gather(context.step("a", int), context.step("a", int))

    task = await scheduler.submit("clash")
    with pytest.raises(errors.TaskFailed, match="'a' is already in progress"):
        await task.result(LIMIT_S)
    assert (await task.status()).attempt == 1


def local_error():
    class Local(KeyError):
        pass

    return Local("missing")


@pytest.mark.parametrize(
    "error, same",
    [
        (Declined("visa", code=51), lambda each: (str(each), each.code)),
        (FileNotFoundError(2, "No such file", "a.txt"), lambda each: (str(each), each.errno)),
        (local_error(), str),
        (ExceptionGroup("both", [ValueError(1), KeyError("k")]), repr),
        (validation_error(), type),
    ],
    ids=lambda each: type(each).__name__,
)
async def test_a_caught_exception_is_raised_again_with_its_type(scheduler, error, same):
    ran = []

    def fail():
        ran.append(1)
        raise error

    async def function(context):
        try:
            await context.step("fail", fail)
        except Exception as caught:  # noqa: BLE001
            return type(caught), same(caught)

    seen = twice(scheduler, function)
    await run(scheduler, "twice")
    assert seen == [(type(error), same(error))] * 2
    assert ran == [1]


async def test_a_retry_and_a_replay_run_only_the_step_whose_exception_was_not_caught(scheduler):
    ran = Counter()

    def work(name, failures):
        ran[name] += 1
        if ran[name] <= failures:
            raise Declined(name, code=0)
        return name

    @scheduler.handler(max_attempts=2, backoff_initial_s=0)
    async def order(context: Context):
        with pytest.raises(Declined):
            await context.step("caught", work, "caught", 1)
        await context.step("log", work, "log", 0)
        return await context.step("pay", work, "pay", 2)

    task = await scheduler.submit("order")
    with pytest.raises(errors.TaskFailed, match="pay was declined"):
        await task.result(LIMIT_S)
    assert [(step.name, step.state) for step in await task.steps() if step.error] == [
        ("caught", "failed"),
        ("pay", "failed"),
    ]
    await scheduler.replay(task.id)
    assert await task.result(LIMIT_S) == "pay"
    assert ran == {"caught": 1, "pay": 3, "log": 1}


async def test_a_replay_from_a_named_step_runs_it_and_the_later_ones_again(scheduler):
    ran = []

    @scheduler.handler()
    async def three(context: Context):
        for name in "cab":
            await context.step(name, ran.append, name)
        return await context.wait_for("go")

    task = await scheduler.submit("three")
    await suspended(task)
    with pytest.raises(errors.NotPossible, match="has not ended"):
        await scheduler.replay(task.id, from_step="a")
    await task.cancel()
    with pytest.raises(errors.InvalidInput, match="no step 'x'; its steps: a, b, c, go"):
        await scheduler.replay(task.id, from_step="x")
    await scheduler.replay(task.id, from_step="a")
    await task.signal("go", 1)
    assert await task.result(LIMIT_S) == 1
    assert "".join(ran) == "cabab"


@pytest.mark.parametrize(
    "from_step, repeated",
    [("outer/middle/late", ["late", "outer", "slash"]), ("outer/slash", ["slash"])],
    ids=["nested", "slash"],
)
async def test_a_replay_from_a_nested_step_enters_the_steps_around_it(scheduler, from_step, repeated):
    ran = []
    broken = [True]

    @scheduler.handler(max_attempts=1)
    async def nested(context: Context):
        async def middle():
            await context.step("early", ran.append, "early")
            await context.step("late", ran.append, "late")

        async def outer():
            await context.step("middle", middle)
            ran.append("outer")

        await context.step("outer", outer)
        await context.step("outer/slash", ran.append, "slash")
        assert not broken

    task = await scheduler.submit("nested")
    with pytest.raises(errors.TaskFailed):
        await task.result(LIMIT_S)
    broken.clear()
    ran.clear()
    await scheduler.replay(task.id, from_step=from_step)
    await task.result(LIMIT_S)
    assert ran == repeated


async def test_a_replay_from_an_outer_step_repeats_the_steps_of_its_earlier_attempts(scheduler):
    ran = []
    broken = [True]

    @scheduler.handler(max_attempts=1)
    async def nested(context: Context):
        async def outer():
            await context.step("early", ran.append, "early")
            assert not broken
            await context.step("late", ran.append, "late")

        await context.step("before", ran.append, "before")
        await context.step("outer", outer)

    task = await scheduler.submit("nested")
    with pytest.raises(errors.TaskFailed):
        await task.result(LIMIT_S)
    await scheduler.replay(task.id)
    with pytest.raises(errors.TaskFailed):
        await task.result(LIMIT_S)
    broken.clear()
    ran.clear()
    await scheduler.replay(task.id, from_step="outer")
    await task.result(LIMIT_S)
    assert ran == ["early", "late"]


async def test_a_replay_keeps_an_earlier_step_that_is_only_named_like_an_inner_one(scheduler):
    ran = []
    broken = [True]

    @scheduler.handler(max_attempts=1)
    async def upload(context: Context):
        await context.step("upload/a.txt", ran.append, "file")
        await context.step("upload", ran.append, "index")
        assert not broken

    task = await scheduler.submit("upload")
    with pytest.raises(errors.TaskFailed):
        await task.result(LIMIT_S)
    broken.clear()
    await scheduler.replay(task.id, from_step="upload")
    await task.result(LIMIT_S)
    assert ran == ["file", "index", "index"]


@pytest.mark.parametrize("kind", ["step", "call"])
async def test_a_replay_keeps_a_parallel_step_that_is_only_named_like_an_outer_one(scheduler, kind):
    ran = []
    broken = [True]
    has_begun = asyncio.Event()
    has_logged = asyncio.Event()

    @scheduler.handler()
    async def pay():
        ran.append("pay")
        has_begun.set()
        await has_logged.wait()

    @scheduler.handler(max_attempts=1)
    async def order(context: Context):
        async def log():
            await has_begun.wait()
            await asyncio.sleep(0.2)  # a step's start is measured a little late
            await context.step("pay/log", ran.append, "log")
            has_logged.set()

        await asyncio.gather(context.step("pay", pay) if kind == "step" else context.call("pay", "pay"), log())
        assert not broken

    task = await scheduler.submit("order")
    with pytest.raises(errors.TaskFailed):
        await task.result(LIMIT_S)
    broken.clear()
    await scheduler.replay(task.id, from_step="pay/log")
    await task.result(LIMIT_S)
    assert ran == ["pay", "log", "log"]


@pytest.mark.parametrize(
    "value, words", [("x" * (33 << 20), "the limit is"), (object(), "its result")], ids=["large", "not JSON"]
)
async def test_a_result_that_cannot_be_stored_fails_the_task_without_a_retry(scheduler, value, words):
    ran = []

    @scheduler.handler()
    async def large(context: Context):
        await context.step("make", lambda: ran.append(1) or value)

    with pytest.raises(errors.TaskFailed, match=f"step 'make'.*{words}"):
        await run(scheduler, "large")
    assert ran == [1]


async def test_a_name_that_now_belongs_to_another_kind_of_step_is_refused(scheduler):
    seen = twice(scheduler, lambda context: context.sleep("a", 0) if seen else context.step("a", int))
    with pytest.raises(errors.TaskFailed, match="stored as a step, and is now a sleep"):
        await run(scheduler, "twice")


async def test_a_batched_handler_has_no_steps(scheduler):
    @scheduler.handler(batch_size=2, max_attempts=1)
    async def rows(given, context: Context):
        return [await context.step("a", int)]

    with pytest.raises(errors.TaskFailed, match="with batch_size can't use durable steps"):
        await run(scheduler, "rows")


@pytest.mark.parametrize("applied", [False, True])
@pytest.mark.parametrize("name", ["step", "call", "event"])
async def test_a_failed_commit_repeats_nothing_and_is_not_seen_by_the_function(scheduler, name, applied):
    ran, faults = [], Faults(scheduler)
    scheduler.add_handler("child", lambda: ran.append("child"))

    @scheduler.handler(max_attempts=1)
    async def function(context: Context):
        await context.step("step", ran.append, "step")
        await context.call("call", "child")
        return await context.wait_for("event")

    await scheduler.pause("all")
    task = await scheduler.submit("function")
    await task.signal("event", 5)
    faults.break_next(lambda commit: any(each.key.endswith(f"/{name}") for each in commit.records), applied=applied)
    await scheduler.resume("all")
    assert await task.result(LIMIT_S) == 5
    assert (ran, faults.hit) == (["step", "child"], 1)


async def test_the_steps_of_many_functions_share_commits(scheduler):
    commits, ledger = [], scheduler._wiring.ledger  # noqa: SLF001  # only the ledger sees commits
    prepare = ledger.prepare
    ledger.prepare = lambda commit: (
        commits.append(sum("steps" in each.collection for each in commit.records)) or prepare(commit)
    )

    async def nothing():
        pass

    @scheduler.handler()
    async def wide(context: Context):
        await asyncio.gather(*(context.step(str(number), nothing) for number in range(100)))

    await (await scheduler.submit_many("wide", [{}, {}])).wait(LIMIT_S)
    assert sum(commits) == 200
    assert sum(map(bool, commits)) < 100


async def test_each_handler_of_a_chain_has_steps_of_its_own(scheduler):
    async def add(number, context: Context):
        return await context.step("add", lambda: number + 1)

    scheduler.add_handler("first", add)
    scheduler.add_handler("second", add)
    assert await (await scheduler.submit("first", {"number": 1}, then="second")).result(LIMIT_S) == 3


async def test_one_retry_runs_all_gathered_steps_that_failed(scheduler):
    ran = Counter()

    async def work(name):
        ran[name] += 1
        if ran[name] == 1 and name != "fine":
            raise ConnectionError(name)

    @scheduler.handler(max_attempts=2, backoff_initial_s=0)
    async def wide(context: Context):
        await asyncio.gather(*(context.step(name, work, name) for name in ["fine", *"abcde"]))

    await run(scheduler, "wide")
    assert ran == Counter(["fine", *"abcde" * 2])
