"""The messages that a history has in each API, and what refusals take out of them."""

import json

import pytest

from tests.unit.kernel.chats.turns import FILTERED, PHOTO, START, TOO_LONG, turn
from wsaios.kernel.chats.cuts import cuts_of
from wsaios.kernel.chats.history import SUMMARY_REQUEST, UNFINISHED, history_of, history_to_summarize, result_text
from wsaios.kernel.chats.messages import FILE_WAS_HERE
from wsaios.kernel.chats.parts import read_by_model, replaced_calls, shown_turn
from wsaios.kernel.chats.reasoning import reasoning_by_call, with_reasoning
from wsaios.kernel.chats.stored import AnswerNote, ReadNote, RefusalNote, StoppedText, StoredCall, StoredTurn
from wsaios.kernel.chats.turns import MAX_FILES_BYTES, ChatFile, Text

PDF = ChatFile("b\n.pdf", "application/pdf", 10, "1" * 64)
APIS = ["chat_completions", "responses", "messages"]


def call(step="step", state="succeeded", result="Paid", **fields):
    return StoredCall(step, "pay", {"sum": 4}, state, result, **{"id": step, **fields})


def paying(task="a", output="Paid", files=(), notes=(), text="Wait", **fields):
    """Return a turn with a text, a call, and the result that the model has read."""
    own = [
        AnswerNote("0", "ask", START, "model", ["1"], text, native={"fields": {"reasoning": task}}),
        ReadNote("0", {0: output}, {0: list(files)}),
    ]
    return turn(task, calls=[call(task, result="Raw", answer="0")], notes=[*own, *notes], **fields)


def contents(*turns):
    return [message["content"] for message in history_of(turns, "chat_completions")]


def test_a_call_follows_its_text_and_precedes_its_result():
    turns = [paying(reply="Done"), turn("b")]
    function = {"name": "pay", "arguments": '{"sum":4}'}
    text = {"type": "output_text", "text": "Wait", "annotations": []}
    use = {"type": "tool_use", "id": "a", "name": "pay", "input": {"sum": 4}}
    middles = {
        "chat_completions": [
            {
                "role": "assistant",
                "content": "Wait",
                "tool_calls": [{"id": "a", "type": "function", "function": function}],
            },
            {"role": "tool", "tool_call_id": "a", "content": "Paid"},
        ],
        "responses": [
            {"type": "message", "role": "assistant", "status": "completed", "content": [text]},
            {"type": "function_call", "call_id": "a", **function},
            {"type": "function_call_output", "call_id": "a", "output": "Paid"},
        ],
        "messages": [
            {"role": "assistant", "content": [{"type": "text", "text": "Wait"}, use]},
            {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "a", "content": "Paid"}]},
        ],
    }
    user = {"role": "user", "content": "Hi"}

    for api, middle in middles.items():
        assert history_of(turns, api) == [user, *middle, {"role": "assistant", "content": "Done"}, user]


def test_each_api_gets_the_files_of_messages_and_results_in_its_own_form():
    turns = [paying(files=[PHOTO], text=""), turn("b", files=[PHOTO, PDF])]
    completions, responses, messages = (history_of(turns, api) for api in APIS)
    document = {"filename": "b .pdf", "file_data": PDF.reference}

    assert [message["content"] for message in completions[1:3]] == [None, f"Paid\n{FILE_WAS_HERE}"]
    assert completions[-1]["content"] == [
        {"type": "image_url", "image_url": {"url": f"data:image/png;base64,{PHOTO.reference}"}},
        {"type": "file", "file": document},
        {"type": "text", "text": "Hi"},
    ]
    image = {"type": "input_image", "image_url": PHOTO.reference, "detail": "auto"}
    assert responses[2]["output"] == [{"type": "input_text", "text": "Paid"}, image]
    assert responses[-1]["content"] == [image, {"type": "input_file", **document}, {"type": "input_text", "text": "Hi"}]
    assert [part["type"] for part in messages[1]["content"]] == ["tool_use"]
    assert [part["type"] for part in messages[2]["content"][0]["content"]] == ["text", "image"]
    assert [part["source"]["url"] for part in messages[-1]["content"][:2]] == [PHOTO.reference, PDF.reference]
    assert messages[-1]["content"][1]["type"] == "document"


def test_a_failed_turn_and_a_summary_only_name_their_files():
    named = "(The file a.png was attached here, and is no longer shown.)\nHi"
    summarized = history_to_summarize([turn(files=[PHOTO], reply="OK"), turn("b")], "So far")

    assert contents(turn(state="failed", files=[PHOTO]), turn("b")) == [named, UNFINISHED, "Hi"]
    assert [message["content"] for message in summarized] == [SUMMARY_REQUEST, "So far", named, "OK"]
    assert history_of([paying(files=[PHOTO], state="failed"), turn("b")], "responses")[3]["output"].endswith(")")


@pytest.mark.parametrize(
    "states, kept",
    [
        (["cancelled", "failed", "open"], [False, False, True]),
        (["succeeded", "failed", "open"], [True, False, True]),
        (["cancelled", "succeeded", "failed"], [True, True, True]),
    ],
)
def test_a_stopped_turn_loses_its_files_if_the_next_has_failed(states, kept):
    turns = [turn(str(number), state, [PHOTO]) for number, state in enumerate(states)]

    assert [cut.has_files for cut in cuts_of(turns)] == kept


@pytest.mark.parametrize("size_bytes, kept", [(10, [False, True, True]), (MAX_FILES_BYTES + 1, [False, False, True])])
def test_the_oldest_files_give_way_but_never_those_of_the_running_turn(size_bytes, kept):
    large = ChatFile("c.png", "image/png", MAX_FILES_BYTES - 10, "2" * 64)
    own = ChatFile("d.png", "image/png", size_bytes, "3" * 64)
    turns = [turn("a", files=[PHOTO]), paying("b", files=[large]), turn("c", files=[own])]

    assert [cut.has_files for cut in cuts_of(turns)] == kept


@pytest.mark.parametrize(
    "earlier, closing",
    [
        (turn(), "(I added nothing.)"),
        (turn(calls=[call()]), "(I added nothing.)"),
        (turn(state="cancelled"), UNFINISHED),
        (turn(state="cancelled", calls=[call()]), UNFINISHED),
        (turn(state="cancelled", stopped_text=StoppedText("", "ask", " ")), UNFINISHED),
        (turn(state="failed", notes=[AnswerNote("0", "ask", START, "", ["1"], "Wait")]), f"Wait\n\n{UNFINISHED}"),
    ],
)
def test_a_turn_without_a_reply_is_closed(earlier, closing):
    assert contents(earlier, turn("b"))[-2] == closing


@pytest.mark.parametrize(
    "stored, beginning",
    [
        (call(state="asked"), "Not run"),
        (call(state="begun", output="Timed out"), "Cut off"),
        (call(output=""), '""'),
        (call(output="", files=[PHOTO]), FILE_WAS_HERE),
    ],
)
def test_a_result_is_never_empty_or_more_certain_than_its_call(stored, beginning):
    assert result_text(stored).startswith(beginning)


@pytest.mark.parametrize(
    "state, outer, shown, read",
    [
        ("open", "begun", ["outer", "outer/asks"], ["outer", "outer/inner", "outer/asks"]),
        ("cancelled", "begun", ["outer", "outer/inner", "outer/asks"], ["outer", "outer/inner", "outer/asks"]),
        ("succeeded", "succeeded", ["outer", "outer/asks"], ["outer"]),
    ],
)
def test_the_calls_of_a_sub_agent_are_hidden_unless_they_ask_or_it_was_cut_off(state, outer, shown, read):
    calls = [call("outer", outer), call("outer/inner"), call("outer/asks", needs_approval=True)]
    stored = turn(state=state, calls=calls)

    assert [part.step for part in shown_turn(stored).parts] == shown
    assert [part.step for part in read_by_model(stored)] == read


def test_the_calls_of_release_0_16_keep_their_numbers_and_get_their_events():
    outer = call("outer", id="")
    asking = call("last", "asked", id="", needs_approval=True)
    plain = shown_turn(turn(calls=[outer, asking])).calls
    nested = shown_turn(turn(calls=[call("outer/one", id=""), call("outer/two", id=""), outer, asking])).calls

    assert nested[2:] == plain
    assert len({part.id for part in nested}) == 4
    assert [part.event for part in plain] == ["", "approve-last"]
    assert len({part.id for part in shown_turn(turn(calls=[call(), call()])).calls}) == 2


def test_only_the_replaced_calls_that_have_begun_are_kept():
    calls = [call(state, state) for state in ("asked", "denied", "begun", "failed", "succeeded")]
    edit = turn("b", reply="New", replaced=[turn(calls=calls, reply="Old")])

    assert [part.id for part in replaced_calls(edit)] == ["begun", "failed", "succeeded"]
    assert shown_turn(edit).parts[3:] == [Text("New")]
    assert contents(edit)[0] == "(A message was withdrawn here.)"
    assert "Old" not in contents(edit)


@pytest.mark.parametrize("refusal, chars", [(TOO_LONG, 1000), (FILTERED, 0), (RefusalNote(), 2000)])
@pytest.mark.parametrize("is_followed", [False, True])
def test_a_refused_result_stays_cut_when_its_turn_is_replaced(refusal, chars, is_followed):
    edit = turn("c", replaced=[paying(output="#" * 2000, notes=[refusal]), turn("b")])

    assert contents(edit, *[turn("d")] * is_followed)[2].count("#") == chars


@pytest.mark.parametrize("api", APIS)
@pytest.mark.parametrize("first", [{"state": "failed", "notes": [FILTERED]}, {"state": "cancelled"}, {}])
def test_what_the_model_has_written_is_left_out_after_three_filtered_turns(api, first):
    def history_after(count):
        filtered = [turn(str(number), "failed", notes=[FILTERED]) for number in range(count)]
        return json.dumps(history_of([paying(**first), *filtered, turn("z")], api))

    assert "sum" in history_after(2)
    assert ["pay" in history_after(3), "sum" in history_after(3), "Wait" in history_after(3)] == [True, False, False]


@pytest.mark.parametrize("count, is_kept", [(2, True), (3, False)])
def test_replaced_arguments_are_left_out_after_three_filtered_tries(count, is_kept):
    tries = [paying(notes=[FILTERED]), *[turn("b", "failed", notes=[FILTERED])] * (count - 1)]

    assert ("sum" in json.dumps(history_of([turn("c", replaced=tries)], "messages"))) == is_kept


def test_a_model_gets_only_its_own_reasoning_back_with_the_first_call():
    turns = [paying("b", reply="Done", replaced=[paying("a")]), turn("c")]
    turns[0].calls.append(call("second", answer="0", position=1))
    reasoning = reasoning_by_call(turns, "model")
    restored = with_reasoning(history_of(turns, "chat_completions"), reasoning)

    assert list(reasoning) == ["a", "b"]
    assert [message["reasoning"] for message in restored if "tool_calls" in message] == ["a", "b"]
    assert reasoning_by_call(turns, "other") == {}


def test_a_message_of_only_a_file_has_no_empty_text():
    (message,) = history_of([StoredTurn("a", " ", [PHOTO], START)], "messages")

    assert [part["type"] for part in message["content"]] == ["image"]


@pytest.mark.parametrize(
    "states, chars",
    [
        ("succeeded refused", [None, None]),
        ("succeeded cancelled refused cancelled refused", [None, 0, 0, None, None]),
        ("refused succeeded refused", [None, None, None]),
        ("refused long refused", [None, 1000, None]),
        ("succeeded refused refused refused refused", [None, 0, 0, 0, None]),
    ],
)
def test_a_refusal_for_an_unknown_reason_counts_as_a_filter_if_the_next_turn_has_one_too(states, chars):
    notes = {"refused": [RefusalNote()], "long": [TOO_LONG]}
    turns = [turn(state="failed" if name in notes else name, notes=notes.get(name, [])) for name in states.split()]

    assert [cut.chars for cut in cuts_of([*turns, turn()])[:-1]] == chars
