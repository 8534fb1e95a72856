"""What a browser gets of a turn, and the chunks that bring it there."""

import copy

import pytest

from tests.integration.sdk.chats.browser import apply
from tests.unit.kernel.chats.turns import PHOTO, START, turn
from wsaios.kernel.chats.turns import Reasoning, Text, ToolCall
from wsaios.kernel.reports.views import Why
from wsaios.kernel.tasks.live_text import REASONING
from wsaios.scheduler.api.chat_ui.chunks import BrowserMessage
from wsaios.scheduler.api.chat_ui.view import View, metadata_of


def call(state, call_id="1", tool="pay", **fields):
    return ToolCall("step", tool, {"sum": 4}, state, "Raw", id=call_id, **fields)


def parts_of(view, *calls, state="open", answers=None):
    return view.parts(turn(state=state, calls=list(calls), parts=list(calls)), answers or {}, {})


def text(words, kind="text"):
    return {"type": kind, "text": words}


@pytest.mark.parametrize(
    "view, arguments, output",
    [(View(), {}, None), (View(approve=["pay"]), {"sum": 4}, None), (View(show=["pay"]), {"sum": 4}, "Read")],
)
def test_a_browser_only_gets_the_arguments_and_results_that_it_may(view, arguments, output):
    (part,) = parts_of(view, call("succeeded", output="Read"))

    assert (part["state"], part["input"], part["output"]) == ("output-available", arguments, output)


@pytest.mark.parametrize(
    "result, read, output",
    [
        ([{"a": True, "b": "it's"}], str([{"a": True, "b": "it's"}]), [{"a": True, "b": "it's"}]),
        ({"a": None}, '{"a": null}', {"a": None}),
        ({"card": "4711"}, '{"card": "[withheld]"}', '{"card": "[withheld]"}'),
        ({"card": "4711"}, "{}", "{}"),
        ("[1]", "[1]", "[1]"),
    ],
)
def test_a_result_is_json_only_if_the_model_has_read_it_unchanged(result, read, output):
    (part,) = parts_of(View(show=["pay"]), ToolCall("step", "pay", {}, "succeeded", result, id="1", output=read))

    assert part["output"] == output


def test_a_call_runs_for_as_long_as_its_stopped_or_replaced_turn_is_finishing():
    calls = [call("begun"), call("asked", "2"), call("succeeded", "3")]
    stopped = turn(state="cancelled", calls=calls, parts=calls, is_finishing=True)

    for shown in (stopped, turn(state="open", parts=calls, replaced=[stopped])):
        states = [part["state"] for part in View(approve=["pay"]).parts(shown, {}, {})]
        assert states == ["input-available", "output-error", "output-available"]
        assert metadata_of(shown)["asked"] == []
    assert metadata_of(turn(state="open", calls=calls))["asked"] == ["2"]


@pytest.mark.parametrize("state", ["succeeded", "failed", "cancelled"])
def test_a_call_whose_result_no_model_has_read_has_no_output(state):
    (part,) = parts_of(View(show=["pay"]), call("succeeded"), state=state)

    assert (part["state"], part["output"]) == ("output-available", None)


@pytest.mark.parametrize(
    "state, while_open, afterwards",
    [
        ("asked", "approval-requested", "output-error"),
        ("denied", "output-denied", "output-denied"),
        ("begun", "input-available", "output-error"),
        ("failed", "input-available", "output-error"),
        ("succeeded", "input-available", "output-available"),
    ],
)
def test_a_call_that_no_model_has_read_runs_until_its_turn_ends(state, while_open, afterwards):
    view = View(approve=["pay"])

    assert parts_of(view, call(state))[0]["state"] == while_open
    assert parts_of(view, call(state), state="failed")[0]["state"] == afterwards
    assert view.parts(turn(state="open", parts=[call(state)]), {}, {})[0]["state"] == afterwards


def test_only_the_browsers_own_approvals_are_requested_and_they_hide_running_calls():
    calls = [call("asked"), call("asked", "2", "refund")]
    view = View(approve=["pay"])

    assert [part["state"] for part in parts_of(View(show=["pay"]), *calls)] == ["input-available"] * 2
    assert [part["toolCallId"] for part in parts_of(view, *calls)] == ["1"]
    assert [part.get("approval") for part in parts_of(view, *calls, answers={"1": False})] == [
        {"id": "1", "approved": False},
        None,
    ]


@pytest.mark.parametrize("reasoning", [False, True])
def test_previews_give_way_to_stored_parts_and_reasoning_is_private(reasoning):
    view = View(reasoning=reasoning)
    parts = [Reasoning("Hm", "0", "first"), Text("Wait", "0", "first"), Text("Reply")]
    live = {"first": "Wait", f"first{REASONING}": "Hm", "empty": "", f"step{REASONING}": "So", "step": "A", "": "B"}

    assert view.parts(turn(parts=parts), {}, {}) == [
        *[text("Hm", "reasoning")] * reasoning,
        text("Wait"),
        text("Reply"),
    ]
    assert view.previews(turn(state="open", parts=[*parts, call("begun")]), live) == [
        *[text("So", "reasoning")] * reasoning,
        text("A"),
        text("B"),
    ]
    assert view.previews(turn(), live) == []


def test_a_message_has_the_browsers_id_and_none_of_the_turns_metadata():
    asked, answered = View().messages(turn(files=[PHOTO], text="", metadata={"message_id": "m1", "note": 1}), ["url"])

    assert (asked["id"], [part["url"] for part in asked["parts"]]) == ("m1", ["url"])
    assert answered["metadata"] == {"state": "succeeded", "waiting": "", "asked": []}
    assert next(View().messages(turn(), [])) == {"id": "to_a", "role": "user", "parts": [text("Hi")]}
    for cause, waiting in (("", "limit"), ("cap", "cap")):
        assert metadata_of(turn(waiting=Why("a", "queued", "limit", "", START, cause=cause)))["waiting"] == waiting


def chunks_of(*updates):
    """Return the types of the last update's chunks. After each update, the browser must have exactly its parts."""
    browser = BrowserMessage()
    message = {"parts": [], "metadata": {}}
    growing = {}
    for parts, previews in updates:
        chunks = list(browser.update(parts, previews))
        for chunk in copy.deepcopy(chunks):
            apply(message, chunk, growing)
        assert message["parts"] == parts + previews
    return " ".join(chunk["type"] for chunk in chunks)


@pytest.mark.parametrize(
    "parts, previews, chunks",
    [
        ([], [text("On")], ""),
        ([], [text("One")], "text-delta"),
        ([text("On")], [text("Two")], "text-end text-start text-delta"),
        ([], [text("On"), text("Two")], "text-end text-start text-delta"),
        ([], [text("Two")], "reset-step text-start text-delta"),
        ([text("On", "reasoning")], [], "reset-step reasoning-start reasoning-delta reasoning-end"),
        ([], [], "reset-step"),
    ],
)
def test_a_growing_text_is_appended_to_or_else_sent_anew(parts, previews, chunks):
    assert chunks_of(([], [text("On")]), (parts, previews)) == chunks
    assert chunks_of(([], [text("On")]), (parts, previews), (parts, previews)) == ""


def test_a_call_goes_through_its_states_and_an_edit_sends_it_anew():
    view = View(approve=["pay"])
    asked = parts_of(view, call("asked")), []
    answered = parts_of(view, call("asked"), answers={"1": False}), []
    running = parts_of(view, call("begun")), []
    edited = [running[0][0] | {"input": {"sum": 1}}], []

    assert chunks_of(asked) == "tool-input-available tool-approval-request"
    assert chunks_of(asked, asked) == ""
    assert chunks_of(asked, answered) == "tool-approval-request tool-approval-response"
    assert chunks_of(asked, (parts_of(view, call("denied")), [])).endswith("response tool-output-denied")
    assert chunks_of(running, (parts_of(view, call("succeeded", output="")), [])) == "tool-output-available"
    assert chunks_of(running, (parts_of(view, call("failed", output="")), [])) == "tool-output-error"
    assert chunks_of(running, edited) == "reset-step tool-input-available"
    resumed = BrowserMessage(["unknown"], {"1": "approval-responded"})
    assert [chunk["type"] for chunk in resumed.update(*running)] == ["reset-step", "tool-input-available"]
    list(resumed.update(*asked))
    assert [chunk["type"] for chunk in resumed.update(*running)] == ["tool-input-available"]
