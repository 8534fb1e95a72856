"""An equal call gets its stored outcome, a read-only or allowed one runs, and anything else stops the turn."""

import asyncio
import json
from contextlib import suppress
from pathlib import Path

import pytest

import wsaios
from tests.integration.sdk.agents.helpers import async_client, user
from tests.integration.sdk.chats.shop import say
from tests.polling import TIMEOUT_S, eventually
from wsaios.clients import durable, step
from wsaios.engines.invoke.durable.turn.tried_turn import TriedTurn
from wsaios.engines.invoke.trying import Recording, Try
from wsaios.kernel.errors import InvalidInput, TaskFailed
from wsaios.kernel.ports.engine import Attempt, Work
from wsaios.sdk.trying import sample

MCP = {"type": "mcp", "server_label": "shop", "server_url": "http://127.0.0.1:9/mcp"}
FUNCTION = {"type": "function", "function": {"name": "mail"}}


async def done(context):
    return "done"


def calling(app, *arguments, **marks):
    """Return code that calls the marked tool ``act`` once with each argument."""

    @step(**marks)
    async def act(what: str) -> str:
        return app.effect(what)

    async def code(context):
        with durable(context, conversation="c"):
            return [await act(what) for what in arguments]

    return code


def stepping(app, argument, name="book"):
    return lambda context: context.step(name, app.effect, argument)


@pytest.mark.parametrize(
    "marks, options, argument, effects",
    [
        ({}, {}, "old", []),
        ({}, {"fresh_reads": True}, "old", []),
        ({}, {"allow": ["act"]}, "old", []),
        ({}, {"allow": ["act"]}, "new", ["new"]),
        ({}, {"allow": ["act"], "fresh_reads": True}, "old", ["old"]),
        ({"read_only": True}, {}, "old", []),
        ({"read_only": True}, {}, "new", ["new"]),
        ({"read_only": True}, {"fresh_reads": True}, "old", ["old"]),
    ],
)
def test_tool_gets_its_stored_result_or_may_run(app, marks, options, argument, effects):
    app.store(calling(app, "old", **marks))
    row = app.row(calling(app, argument, **marks), **options)
    assert (row.new_reply, row.new_calls) == ([f"did {argument}"], [f"act(what='{argument}')"])
    assert (app.effects, row.is_live) == (effects, bool(effects))


@pytest.mark.parametrize(
    "arguments, marks, options",
    [
        (["new"], {}, {}),
        (["new"], {}, {"allow": ["other"], "fresh_reads": True}),
        (["old", "old"], {}, {}),
        (["new"], {"remember": False}, {}),
        (["new"], {"approval": True, "read_only": True}, {"allow": ["act"]}),
    ],
)
def test_any_other_call_stops_the_turn(app, arguments, marks, options):
    app.store(calling(app, "old"))
    row = app.row(calling(app, *arguments, **marks), **options)
    assert (row.outcome, row.would) == ("withheld", [f"would call act(what='{arguments[-1]}')"])
    assert (app.effects, row.error, row.is_live) == ([], "", False)


@pytest.mark.parametrize(
    "answer, result",
    [({"approved": True, "arguments": {"what": "less"}}, "did less"), (False, "The tool call was denied.")],
)
def test_staffs_decision_comes_back_and_nobody_is_asked(app, answer, result):
    async def month(scheduler):
        chat = scheduler.chat("reply", "T-1")
        task = await chat.send("Hello")

        async def asked():
            return (await chat.turns())[0].calls

        await chat.approve((await eventually(asked))[0], answer)
        await task.result(TIMEOUT_S)

    app.code = calling(app, "much", approval=True, editable=["what"])
    app.run(month)
    row = app.row()
    assert (row.outcome, row.new_reply, app.effects) == ("same", [result], [])


def test_turn_that_went_ahead_of_an_approval_never_reads_its_outcome(app, monkeypatch):
    ask = calling(app, "much", approval=True)

    async def code(context):
        history = await context.history("chat_completions")
        return await ask(context) if len(history) == 1 else json.dumps(history)

    async def month(scheduler):
        chat = scheduler.chat("reply", "T-1")
        first = await chat.send("Refund")
        second = await chat.send("When?", metadata={"vote": -1})
        await second.result(TIMEOUT_S)
        turns = await chat.turns()
        await chat.approve(turns[0].calls[0], True, seen=turns[-1])
        await first.result(TIMEOUT_S)
        await (await chat.send("Thanks", metadata={"vote": 1})).result(TIMEOUT_S)

    app.code = code
    app.run(month)
    row = app.row(where={"vote": -1})
    assert "Not run yet" in row.old_reply
    assert row.new_reply == row.old_reply

    monkeypatch.setattr(sample, "STEPS", "pruned")
    with pytest.raises(InvalidInput, match="no turn"):
        app.tried(where={"vote": -1})
    assert "did much" in app.row(where={"vote": 1}).new_reply


def test_turn_that_only_queued_behind_a_tool_needs_no_steps(app, monkeypatch):
    all_sent = asyncio.Event()

    async def code(context):
        await all_sent.wait()
        return await calling(app, "old")(context)

    async def month(scheduler):
        chat = scheduler.chat("reply", "T-1")
        await chat.send("First")
        second = await chat.send("Second")
        all_sent.set()
        await second.result(TIMEOUT_S)

    app.code = code
    app.run(month)
    monkeypatch.setattr(sample, "STEPS", "pruned")
    assert app.row(search="Second").outcome == "same"


def test_tool_that_is_no_longer_remembered_still_gets_its_stored_result(app):
    app.store(calling(app, "old"))
    row = app.row(calling(app, "old", remember=False))
    assert (row.new_reply, row.new_calls, app.effects) == (["did old"], [], [])


def test_read_only_tool_runs_its_steps_but_no_tool_with_an_effect(app):
    @step
    async def pay() -> str:
        return app.effect("paid")

    async def code(context):
        @step(read_only=True)
        async def look_up() -> str:
            await context.step("fetch", app.effect, "fetched")
            return await pay()

        with durable(context):
            return await look_up()

    app.store(done)
    assert (app.row(code).would, app.effects) == (["would call pay()"], ["fetched"])


def test_retry_gets_the_same_stored_results_and_repeats_no_allowed_step(app):
    async def flaky(context):
        await stepping(app, "new")(context)
        results = await calling(app, "old")(context)
        if context.attempt == 1:
            raise ConnectionError
        return results

    app.store(calling(app, "old"))
    row = app.row(flaky, allow=["book"])
    assert (row.outcome, row.new_calls, app.effects) == ("same", ["act(what='old')"], ["new"])


@pytest.mark.parametrize(
    "argument, name, options, effects, would",
    [
        ("old", "book", {}, [], []),
        ("old", "book", {"allow": ["book"]}, [], []),
        ("old", "book", {"fresh_reads": True}, [], []),
        ("old", "book", {"allow": ["book"], "fresh_reads": True}, ["old"], []),
        ("new", "book", {"allow": ["book"]}, ["new"], []),
        ("new", "book", {}, [], ["would run the step book('new')"]),
        ("old", "other", {"allow": ["book"]}, [], ["would run the step other('old')"]),
    ],
)
def test_plain_step_follows_the_same_rule(app, argument, name, options, effects, would):
    app.store(stepping(app, "old"))
    row = app.row(stepping(app, argument, name), **options)
    assert (app.effects, row.would, row.is_live) == (effects, would, bool(effects))
    assert row.new_reply == (None if would else f"did {argument}")


def test_step_shows_no_objects_and_a_caught_stop_still_ends_the_turn(app):
    async def stubborn(context):
        for name in ("first", "second"):
            with suppress(BaseException):
                await context.step(name, print, app, text="Hi")
        with suppress(BaseException):
            await context.step("allowed", app.effect, "after the stop")
        return "done"

    app.store(done)
    row = app.row(stubborn, allow=["allowed"])
    assert (row.would, row.new_reply, app.effects) == (["would run the step first(…, text='Hi')"], None, [])


@pytest.mark.parametrize(
    "code, would",
    [
        (lambda context: context.call("mail", "effect", {"what": "mail"}), "run the handler effect(what='mail')"),
        (lambda context: context.call("mail", "effect"), "run the handler effect()"),
        (lambda context: context.call_many("mails", "effect", [{"what": "mail"}]), "run the handler effect()"),
        (lambda context: context.wait_for("answer"), "wait for the event 'answer'"),
        (lambda context: context.call("ask", "model/chat", {"prompt": "Hi"}, then="effect"), "run the handler effect"),
    ],
)
def test_children_and_waits_stop_the_turn(app, code, would):
    app.store(done)
    assert (app.row(code).would, app.effects) == ([f"would {would}"], [])


def test_sleep_returns_at_once(app):
    async def slow(context):
        await context.sleep("night", 86_400)
        return "done"

    app.store(done)
    assert app.row(slow).outcome == "same"


def test_submitted_tasks_undos_and_further_turns_are_only_counted(app):
    async def code(context):
        tasks = [
            await app.scheduler.submit("effect", {"what": "submitted"}),
            await app.scheduler.submit("reply", {"chat": "T-0"}),
            await app.scheduler.chat("reply", "other").send("Hello"),
        ]
        await asyncio.gather(*(task.result() for task in tasks), return_exceptions=True)
        async with context.on_cancel("undo", "effect", {"what": "undone"}):
            await context.wait_for("answer")

    app.store(done)
    tried = app.tried(code)
    assert (tried.tasks_not_run["reply"], app.effects) == (2, [])
    assert tried.rows[0].would == ["would wait for the event 'answer'"]
    assert "not run: 2 tasks of reply" in str(tried)


def test_engine_admits_only_the_first_turn_of_a_copied_chat_and_only_in_its_own_process():
    recording = Recording("T-1", "ann", "reply", lambda *_: None, {})
    rules = Try(frozenset(), fresh_reads=False, recordings={("ann", "chat:T-1"): recording})

    def admits(task, handler="reply", tenant="ann", *, in_process=True):
        attempt = Attempt(task, 1, 1, 0, b"{}", tenant, order_key="chat:T-1")
        return rules.admits(Work(handler, "default", [attempt]), in_process=in_process)

    assert not any([admits(1, "undo"), admits(2, tenant="bob"), admits(3, in_process=False)])
    assert [admits(4), admits(5), admits(4)] == [True, False, True]
    assert rules.refused == {1: "undo", 2: "reply", 3: "reply", 5: "reply"}


def test_plugins_hooks_are_left_out(app):
    manifest = {"name": "mine", "version": "1.0", "hooks": [{"event": "task.ended", "script": ["hook.py"]}]}
    Path("plugin.yaml").write_text(json.dumps(manifest))
    Path("hook.py").write_text(f"open({str(Path('called').resolve())!r}, 'w').close()")
    app.store(done)
    Path("wsaios.toml").write_text('[plugins]\nmanifests = ["plugin.yaml"]')
    app.scheduler = wsaios.Scheduler(str(app.ledger))
    app.scheduler.add_handler("reply", lambda chat: "done")
    assert (app.row().outcome, Path("called").exists()) == ("same", False)
    app.store(done)
    assert Path("called").exists()


def asking(**body):
    async def code(context):
        with durable(context):
            request = {"model": "chat", "messages": await context.history("chat_completions"), "extra_body": body}
            (choice,) = (await async_client().chat.completions.create(**request)).choices
        return [call.function.name for call in choice.message.tool_calls or ()]

    return code


@pytest.mark.parametrize(
    "code, kind",
    [
        (asking(tools=[FUNCTION, MCP]), "mcp"),
        (asking(tools=[{"type": "namespace", "tools": [FUNCTION, {"type": "custom"}]}]), "custom"),
        (asking(functions=[{"name": "mail"}]), "functions"),
        (lambda context: context.call("ask", "model/chat", {"prompt": "Hi", "params": {"tools": [MCP]}}), "mcp"),
        (lambda context: context.call("ask", "model/hosted", {"prompt": "Hi"}), "mcp"),
        (lambda context: context.call_many("ask", "model/chat", [{"prompt": "Hi"}], params={"tools": [MCP]}), "mcp"),
    ],
)
def test_request_with_the_providers_tools_is_not_sent(app, service, code, kind):
    app.scheduler.add_model("hosted", price={"input": 1, "output": 1}, params={"tools": [MCP]})
    app.store(done)
    assert (app.row(code).would, service.requests) == ([f"would let the provider use {kind}"], [])


def test_tool_without_a_type_is_a_function_as_in_anthropics_api():
    request = {"body": {"tools": [{"name": "mail"}, MCP]}}
    assert Try(frozenset(), fresh_reads=False).provider_tools("model/chat", request) == ["mcp"]


async def test_unmarked_tool_in_a_later_choice_is_withheld():
    call = {"id": "call_1", "type": "function", "function": {"name": "never_marked"}}
    choices = [{"message": {"content": "Done."}}, {"message": {"tool_calls": [call]}}]
    recording = Recording("chat", "default", "answer", equal_call=lambda *_: None, steps={})
    turn = TriedTurn(Try(frozenset(), fresh_reads=False), recording, lambda _: asyncio.sleep(0))
    with pytest.raises(asyncio.CancelledError):
        await turn.check_answer(json.dumps({"choices": choices}).encode())
    assert list(recording.withheld) == ["would call the unmarked never_marked()"]


def test_such_a_request_is_not_sent_as_a_submitted_task_either(app, service):
    async def code(context):
        return await (await app.scheduler.submit("model/chat", {"prompt": "Hi", "params": {"tools": [MCP]}})).result()

    app.store(done)
    assert (app.row(code).outcome, service.requests) == ("withheld", [])
    assert app.row(code, allow=["mcp"]).new_reply == "Hi"


async def asking_directly(context):
    arguments = {"messages": await context.history("chat_completions"), "params": {"tools": [FUNCTION]}}
    return [call["function"]["name"] for call in (await context.call("ask", "model/chat", arguments))["tool_calls"]]


@pytest.mark.parametrize("code", [asking(tools=[FUNCTION]), asking_directly])
def test_answer_that_asks_for_an_unmarked_tool_is_withheld(app, code):
    app.store(done, 'post_letter {"to": "bob"}')
    row = app.row(code)
    assert (row.would, row.new_reply) == (["would call the unmarked post_letter(to='bob')"], None)
    assert app.row(code, allow=["post_letter"]).new_reply == ["post_letter"]


def test_answer_that_asks_for_a_marked_tool_reaches_the_handler(app):
    calling(app)
    app.store(done, 'act {"what": "new"}')
    assert app.row(asking(tools=[FUNCTION])).new_reply == ["act"]


def test_clients_and_state_reach_the_copy(app):
    def annotate():
        with wsaios.Client(str(app.ledger)) as client:
            client.chat("reply", "T-0", tenant="ann").annotate({"title": "New"})

    async def code(context):
        context.state.set("seen", True)
        await asyncio.to_thread(annotate)
        async with wsaios.AsyncClient(str(app.ledger)) as client:
            with suppress(TaskFailed):
                await (await client.submit("effect", {"what": "submitted"})).result()
            return [info.metadata for info in await client.chats()]

    app.store(done)
    assert (app.row(code).new_reply, app.effects) == ([{"title": "New"}], [])


def test_client_that_would_block_the_scheduler_fails_with_advice(app):
    async def code(context):
        wsaios.Client(str(app.ledger)).chats()

    app.store(done)
    assert "AsyncClient" in app.row(code).error


def test_handler_cannot_start_another_scheduler(app):
    async def code(context):
        async with wsaios.Scheduler(str(app.ledger)):
            return "started"

    app.store(done)
    assert "cannot start another scheduler" in app.row(code).error


def test_triggers_are_left_out(app):
    async def code(context):
        return len(await app.scheduler.triggers.list())

    app.store(done)
    app.scheduler.cron("0 * * * *", "effect", {"what": "hourly"})
    assert app.row(code).new_reply == 0


def test_handler_in_a_process_lane_is_refused(app):
    app.store(done)
    app.scheduler.add_handler("apart", user, lane="process")
    with pytest.raises(InvalidInput, match="process lane"):
        app.tried(handler="apart")


@pytest.mark.parametrize("read_only, effects", [(True, ["old", "old"]), (False, ["old"])])
def test_regenerated_turn_runs_only_a_read_only_tool_again(app, read_only, effects):
    async def month(scheduler):
        chat = scheduler.chat("reply", "T-1")
        await say(chat, "Hello")
        await say(chat, "", replace=(await chat.turns())[0])
        (turn,) = await chat.turns()
        assert (app.effects, len(turn.calls), [part.tool for part in turn.parts[:-1]]) == (effects, read_only, ["act"])

    app.code = calling(app, "old", read_only=read_only)
    app.run(month)
