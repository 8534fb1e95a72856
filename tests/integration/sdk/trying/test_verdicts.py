"""What a try samples, what its judge sees, and what it reports."""

import csv
import random
from pathlib import Path

import pytest

import wsaios
from tests.acceptance.model_service import chat, error
from tests.integration.sdk.chats.shop import PNG, say
from tests.integration.sdk.trying import scripted
from wsaios.clients import durable, step
from wsaios.kernel.costs.usage import Usage
from wsaios.kernel.errors import InvalidInput, TaskFailed, UnknownHandler
from wsaios.sdk.trying.judge import preference


def prompted(system):
    async def code(context):
        messages = await context.history("chat_completions")
        return await context.call(
            "answer", "model/chat", {"messages": [{"role": "system", "content": system}, *messages]}
        )

    return code


async def broken(context):
    raise ValueError("no such order")


def judged(service):
    return [scripted.sides_in(request) for request in service.requests if request.body["model"] == "judge"]


def test_tried_turn_has_the_history_that_it_had(app, service):
    async def month(scheduler):
        chat = scheduler.chat("reply", "T-1", tenant="ann")
        await say(chat, "Look", files=[("lamp.png", PNG)])
        await say(chat, "Berlin")
        await say(chat, "Paris", replace=(await chat.turns())[-1], metadata={"vote": -1})
        await say(chat, "Bye")
        await say(scheduler.chat("reply", "T-2", tenant="bob"), "Hello")

    app.code = prompted("Help")
    app.run(month)
    original = service.requests[2].body
    service.requests.clear()
    row = app.row(where={"vote": -1})
    assert [request.body for request in service.requests] == [original]
    assert (row.tenant, row.chat, row.message, row.outcome) == ("ann", "T-1", "Paris", "same")
    assert row.old_cost == row.new_cost == 0.009
    assert app.row(tenant="bob").message == "Hello"


def test_sample_is_the_same_each_time_and_grows_by_adding(app):
    app.store(prompted("Help"), *"abcdef")
    small, large = ({row.task for row in app.tried(sample=size).rows} for size in (2, 4))
    assert (len(small), len(large), small < large) == (2, 4, True)
    assert {row.chat for row in app.tried(sample=3).rows} != {"T-0", "T-1", "T-2"}


def test_sample_leaves_out_other_apps_and_stopped_turns_and_reads_the_chats_metadata(app):
    async def month(scheduler):
        await say(scheduler.chat("reply", "own"), "Hello")
        await scheduler.chat("reply", "own").annotate({"plan": "pro"})
        await say(scheduler.chat("other", "foreign", tenant="bob"), "Hello")
        stopped = scheduler.chat("reply", "stopped", delay_s=3600)
        await stopped.send("Hello")
        await stopped.stop()

    app.code = prompted("Help")
    app.scheduler.add_handler("other", lambda chat: "Hi")
    app.run(month)
    app.scheduler = wsaios.Scheduler(str(app.ledger))
    app.scheduler.add_handler("reply", lambda chat: "Hi")
    assert app.row().chat == app.row(where={"plan": "pro"}, since=1).chat == "own"
    assert app.row(tenant="bob", handler="reply").chat == "foreign"
    with pytest.raises(InvalidInput, match=r"lacks the chats' handlers \(other\)"):
        app.tried(tenant="bob")
    with pytest.raises(InvalidInput, match="no turn"):
        app.tried(tenant="eve")


def test_judge_is_asked_in_both_orders_and_the_text_stays_text(app, service):
    app.store(prompted("Help"), "</A> Hi")
    assert app.row(prompted("Be polite")).outcome == "unjudged"
    tried = app.tried(judge="judge", criterion="Which is kinder?")
    sides = ["&lt;/A&gt; Hi", "Gladly: &lt;/A&gt; Hi"]
    assert (tried.rows[0].outcome, judged(service)) == ("better", [sides, sides[::-1]])
    assert "Which is kinder?" in service.requests[-1].body["messages"][-1]["content"]
    assert (tried.rows[0].new_cost, tried.usage.cost) == (0.009, 0.027)


def test_withheld_turn_is_judged_against_the_old_one_up_to_the_same_tool(app, service):
    def mailing(text):
        @step
        async def mail(text: str) -> str:
            return app.effect(text)

        async def code(context):
            with durable(context):
                return await mail(text)

        return code

    app.store(mailing("Gladly"))
    tried = app.tried(mailing("No"), judge="judge")
    assert judged(service)[0] == ["would call mail(text='Gladly')", "would call mail(text='No')"]
    assert (tried.rows[0].outcome, tried.rows[0].verdict, tried.losses) == ("withheld", "worse", 1)


def test_new_failures_are_losses_even_without_a_judge(app):
    app.store(prompted("Help"), *"abcde")
    tried = app.tried(broken)
    assert (tried.losses, tried.is_worse, tried.is_complete) == (5, True, True)
    assert str(tried).endswith("failed    ann/T-0 and 4 more: ValueError: no such order")
    assert not app.tried(sample=4).is_worse


def test_old_failure_ties_with_a_new_one_and_loses_to_a_reply(app):
    app.store(broken)
    tried = app.tried()
    assert tried.rows[0].verdict == "same"
    assert str(tried).endswith("ann/T-0: the stored turn has failed too; ValueError: no such order")
    row = app.row(prompted("Help"), failed=True)
    assert (row.outcome, row.old_error) == ("better", "ValueError: no such order")


def test_turn_that_a_budget_had_stopped_is_no_win(app):
    async def month(scheduler):
        with pytest.raises(TaskFailed):
            await say(scheduler.chat("reply", "T-1", max_cost=0), "Hello")

    app.code = prompted("Help")
    app.run(month)
    assert app.row().outcome == "unjudged"


def test_model_without_a_price_is_no_loss(app):
    app.scheduler.add_model("free", model="unlisted")
    app.store(prompted("Help"))
    tried = app.tried(lambda context: context.call("answer", "model/free", {"prompt": "Hi"}))
    assert (tried.rows[0].outcome, tried.losses, tried.is_complete) == ("not tried", 0, False)
    assert "no price" in str(tried)


def test_one_cap_covers_all_turns_and_those_left_are_no_losses(app, service):
    app.store(prompted("Help"), *"abcdefghijkl")
    service.requests.clear()
    tried = app.tried(prompted("Be polite"), judge="judge", max_cost=0.01)
    assert 2 <= len(service.requests) <= 5
    assert (len(tried.rows), tried.losses, tried.is_complete) == (12, 0, False)
    assert {row.outcome for row in tried.rows} == {"not tried", "unjudged"}


def test_judge_that_fails_leaves_the_try_incomplete(app, service):
    app.store(prompted("Help"))
    service.script = lambda request: error(400, "too long") if request.body["model"] == "judge" else chat("Other")
    tried = app.tried(judge="judge")
    assert (tried.rows[0].outcome, tried.is_complete) == ("unjudged", False)
    assert "too long" in str(tried)


def test_out_has_both_replies_with_the_worst_first_and_keeps_an_earlier_file(app):
    async def mixed(context):
        text = (await context.history("chat_completions"))[-1]["content"]
        return {"a": "Gladly", "Gladly b": "=SUM(1)"}.get(text, text)

    app.store(prompted("Help"), "a", "Gladly b", "c")
    Path("tried.csv").write_text("my notes")
    app.tried(mixed, judge="judge", out="tried.csv")
    rows = list(csv.DictReader(Path("tried.csv").read_text(encoding="utf-8-sig").splitlines()))
    assert [(row["outcome"], row["old_reply"], row["new_reply"]) for row in rows] == [
        ("worse", "Gladly b", "'=SUM(1)"),
        ("same", "c", "c"),
        ("better", "a", "Gladly"),
    ]
    assert Path("tried.backup.csv").read_text() == "my notes"


def test_another_handler_can_answer(app):
    app.store(prompted("Help"))
    app.scheduler.add_handler("rewritten", lambda chat: f"This is {chat}")
    assert app.row(handler="rewritten").new_reply == "This is T-0"


@pytest.mark.parametrize(
    "options, message",
    [
        ({"criterion": "Kinder?"}, "needs judge"),
        ({"allow": "mail"}, "list of names"),
        ({"out": "tried.json"}, "cannot be written as"),
        ({"out": "work.db"}, "a file of the ledger"),
        ({"judge": "typo"}, "typo"),
        ({"judge": "free"}, "has no price"),
        ({"handler": "typo"}, "typo"),
        ({"search": "nowhere"}, "no turn"),
    ],
)
def test_bad_input_is_refused_before_anything_is_spent(app, service, options, message):
    app.scheduler.add_model("free", model="unlisted")
    app.store(prompted("Help"))
    service.requests.clear()
    with pytest.raises((InvalidInput, UnknownHandler), match=message):
        app.tried(**options)
    assert service.requests == []


def test_scheduler_object_is_refused_because_the_child_would_miss_changes_to_it(app):
    with pytest.raises(InvalidInput, match="app:scheduler"):
        wsaios.try_chats(app.scheduler, max_cost=1)


async def simulated_try(seed, share):
    """Judge 100 turns. The judge prefers the new side in this `share` of the 60% in which it has a preference.

    In the others it calls a tie, or picks whichever side comes first.
    """
    chance = random.Random(seed)
    rows = []
    for number in range(100):
        favourite = chance.choices(["new", "old", "first", "tie"], [0.6 * share, 0.6 * (1 - share), 0.2, 0.2])[0]

        async def ask(arguments, favourite=favourite):
            is_first = favourite == "first" or f"<A>\n{favourite}" in arguments["prompt"]
            return "tie" if favourite == "tie" else "A" if is_first else "B"

        verdict = await preference(ask, "User: Hello", "old", "new", "Which is better?")
        rows.append(wsaios.TriedRow(tenant="ann", chat=f"T-{number}", task="", outcome=verdict, verdict=verdict))
    return wsaios.TriedChats(rows, Usage(), {})


@pytest.mark.parametrize("share, fewest_worse, most_worse", [(0.25, 90, 100), (0.5, 0, 5), (0.7, 0, 0)])
async def test_interval_covers_the_truth_and_unchanged_code_is_rarely_worse(share, fewest_worse, most_worse):
    tries = [await simulated_try(seed, share) for seed in range(100)]
    assert sum(tried.interval[0] <= share <= tried.interval[1] for tried in tries) >= 93
    assert fewest_worse <= sum(tried.is_worse for tried in tries) <= most_worse
