"""What readers and later turns get of a stored turn."""

import json
from datetime import timedelta

import pytest

from tests.unit.kernel.chats.turns import FILTERED, PHOTO, START, TOO_LONG, turn
from wsaios.engines.invoke.durable.turn.replaced_calls import ReplacedCalls
from wsaios.kernel.chats.answers import read_answer
from wsaios.kernel.chats.cuts import cuts_of
from wsaios.kernel.chats.history import history_of, result_text
from wsaios.kernel.chats.parts import shown_turn
from wsaios.kernel.chats.reasoning import with_reasoning
from wsaios.kernel.chats.stored import (
    AnswerNote,
    AskedCall,
    RefusalNote,
    StartNote,
    StoppedText,
    StoredCall,
    short_digest,
)
from wsaios.kernel.chats.turns import ChatFile, Reasoning, Text


def answers(*texts):
    """Return the notes of answers with a call each, in reverse order."""
    notes = [
        AnswerNote(str(number), f"step{number}", START + timedelta(seconds=number), call_ids=["1"], text=text)
        for number, text in enumerate(texts)
    ]
    return notes[::-1]


def texts_of(stored):
    return [part.text for part in shown_turn(stored).parts if isinstance(part, Text)]


@pytest.mark.parametrize(
    "reply, rest",
    [
        ("Three", ["Three"]),
        ("Two", []),
        ("One\nTwo\n\nThree", ["Three"]),
        ("Two\nThree", ["Three"]),
        ("Two more", ["Two more"]),
        ("One\nThree", ["One\nThree"]),
        ({"a": 1}, ['{"a":1}']),
    ],
)
def test_a_reply_does_not_repeat_the_last_texts(reply, rest):
    assert texts_of(turn(reply=reply, notes=answers("One", "Two"))) == ["One", "Two", *rest]


@pytest.mark.parametrize("step, texts", [("step0", ["One"]), ("step1", ["One", "Tw"])])
def test_a_stopped_turn_ends_with_its_preview_unless_that_is_stored(step, texts):
    stopped = turn(state="cancelled", notes=answers("One"), stopped_text=StoppedText("", step, "Tw"))

    assert texts_of(stopped) == texts
    assert history_of([stopped, turn()], "messages")[1]["content"].split("\n\n") == [*texts, "(I was stopped here.)"]


def test_a_call_has_the_models_arguments_with_the_approvers_edits():
    asked = AskedCall("1", "pay", {"sum": 400, "why": "broken"})
    fields = {"asked_arguments": {"sum": 400, "shop": 7}, "answer": "0", "asked": asked}
    edited = StoredCall("step", "refund", {"sum": 40, "shop": 7}, "succeeded", **fields)
    asking = StoredCall("step", "refund", {"sum": 400, "shop": 7}, "asked", answer="0", asked=asked)

    first, second = shown_turn(turn(calls=[edited, asking])).calls
    assert (first.tool, first.arguments, first.asked_arguments) == (
        "pay",
        {"sum": 40, "why": "broken"},
        asked.arguments,
    )
    assert (second.tool, second.arguments) == ("pay", {"sum": 400, "shop": 7})
    assert first.id != second.id


def test_later_turns_read_only_the_last_try_of_a_call():
    calls = [
        StoredCall(state, "pay", {}, state, id=state, answer="0", output=state) for state in ("failed", "succeeded")
    ]
    history = history_of([turn(calls=calls, notes=answers("")), turn()], "chat_completions")

    assert [message["content"] for message in history if message["role"] == "tool"] == ["succeeded"]


def test_a_result_that_no_model_has_read_is_left_out():
    assert result_text(StoredCall("step", "dump", {}, "succeeded", "secret")).startswith("Done: this call succeeded")


@pytest.mark.parametrize(
    "state, fields, is_kept",
    [
        ("succeeded", {}, True),
        ("failed", {}, False),
        ("cancelled", {}, False),
        ("succeeded", {"answer": "0"}, False),
        ("succeeded", {"is_followed": True}, False),
    ],
)
def test_an_earlier_releases_result_is_kept_if_its_turn_succeeded_and_no_reads_were_noted(state, fields, is_kept):
    call = StoredCall("step", "look_up", {}, "succeeded", {"order": 17}, **fields)
    history = history_of([turn(state=state, calls=[call]), turn()], "chat_completions")

    (result,) = (message["content"] for message in history if message["role"] == "tool")
    assert result == '{"order":17}' if is_kept else result.startswith("Done")


def test_a_failure_that_no_model_has_read_is_cut():
    call = StoredCall("step", "dump", {}, "failed", "x" * 10_005)

    assert result_text(call) == "x" * 10_000 + " (5 characters are left out.)"


@pytest.mark.parametrize(
    "earlier, chars",
    [
        ([("succeeded", None), ("failed", TOO_LONG)], [None, 1000]),
        ([("cancelled", None), ("failed", TOO_LONG)], [None, 1000]),
        ([("succeeded", None), ("cancelled", None), ("failed", FILTERED)], [None, 0, 0]),
        ([("cancelled", None), ("succeeded", None), ("failed", FILTERED)], [None, None, 0]),
        ([("succeeded", None), *[("failed", FILTERED)] * 2], [None, 0, 0]),
        ([("succeeded", None), ("succeeded", None), *[("failed", FILTERED)] * 3], [None, 0, 0, 0, 0]),
    ],
)
def test_a_refusal_cuts_the_texts_that_may_have_caused_it(earlier, chars):
    turns = [turn(state=state, notes=[note] if note else []) for state, note in earlier]

    assert [cut.chars for cut in cuts_of([*turns, turn(notes=[FILTERED])])] == [*chars, None]


@pytest.mark.parametrize(
    "refusal, files, kept",
    [(RefusalNote(), [PHOTO], True), (RefusalNote(), [], False), (TOO_LONG, [], True), (TOO_LONG, [PHOTO], True)],
)
def test_a_refused_turn_loses_its_files_or_else_the_earlier_ones(refusal, files, kept):
    turns = [turn("a", files=[PHOTO]), turn("b", files=files, notes=[refusal]), turn("c", files=[PHOTO])]

    assert [cut.has_files for cut in cuts_of(turns)] == [kept, False, True]


@pytest.mark.parametrize("api", ["chat_completions", "responses", "messages"])
def test_a_text_file_is_quoted_beside_a_photo_and_is_cut_like_the_message(api):
    notes = ChatFile("a.txt", "text/plain", 1500, "1" * 64, "x" * 1500)
    turns = [turn("a", files=[notes], notes=[TOO_LONG]), turn("b", files=[notes, PHOTO])]
    first, _, last = history_of(turns, api)

    assert first["content"] == f"<file name='a.txt'>\n{'x' * 1000} (500 characters are left out.)\n</file>\n\nHi"
    assert [part.get("text") for part in last["content"]] == [None, f"<file name='a.txt'>\n{'x' * 1500}\n</file>\n\nHi"]


def test_reasoning_items_go_back_before_their_text_and_only_if_they_have_content():
    thought = {"type": "reasoning", "summary": [{"text": "Hm"}], "encrypted_content": "x", "id": "rs_1"}
    claudes = {"type": "reasoning", "encrypted_content": "thinking_blocks:x"}
    text = {"type": "message", "role": "assistant", "content": [{"type": "output_text", "text": "Wait"}]}
    call = {"type": "function_call", "call_id": "1", "name": "pay", "arguments": "{"}
    output = [thought | {"status": "completed"}, claudes, {"type": "reasoning", "id": "rs_2"}, text, call]
    answer = read_answer(json.dumps({"object": "response", "output": output}).encode())

    assert answer[:3] == ("Wait", "Hm", [AskedCall("1", "pay", "{")])
    assert "call_ids" not in answer.native
    assert with_reasoning([text, call], {"1": answer.native}) == [thought, text, call]
    assert with_reasoning([text, call], {"1": {"fields": {"reasoning": "Hm"}}}) == [text, call]


@pytest.mark.parametrize("fields", [{}, {"phase": "commentary"}])
def test_the_text_before_a_call_goes_back_with_its_phase(fields):
    text = {"type": "message", "role": "assistant", "content": [{"type": "output_text", "text": "Wait"}]}
    call = {"type": "function_call", "call_id": "1", "name": "pay", "arguments": "{}"}
    question = {"role": "user", "content": "Pay"}
    answer = read_answer(json.dumps({"object": "response", "output": [text | fields, call]}).encode())

    assert with_reasoning([question, text, call], {"1": answer.native}) == [question, text | fields, call]
    assert with_reasoning([question, call], {"1": answer.native}) == [question, call]


def test_claudes_thinking_is_readable_but_never_goes_back():
    message = {"role": "assistant", "reasoning_content": "Hm", "thinking_blocks": [{"signature": "x"}]}
    answer = read_answer(json.dumps({"choices": [{"message": message}]}).encode())

    assert (answer.reasoning, answer.native) == ("Hm", {})


@pytest.mark.parametrize(
    "result",
    [
        '"a tool_call"',
        '["reasoning"]',
        '{"reasoning": "a field of a schema"}',
        '{"role": "assistant", "tool_calls": [1]}',
        '{"choices": [{"message": null}], "reasoning": 1}',
        '{"object": "response", "output": [{"type": "reasoning", "summary": [{"text": 1}, null]}]}',
    ],
)
def test_a_result_of_another_form_reads_as_empty(result):
    assert read_answer(result.encode()) == ("", "", [], {}, ())


def test_a_call_without_a_digest_is_compared_by_what_the_model_asked_for():
    earlier = StoredCall("step", "refund", {"sum": 40}, "succeeded", asked_arguments={"sum": 400})
    replaced = ReplacedCalls.of(turn(replaced=[turn(calls=[earlier])]))
    calls = [("pay", 400), ("refund", 40), ("refund", 400), ("refund", 400)]

    assert [
        replaced.standing_for(str(number), StoredCall("", tool, {"sum": amount}, "begun", digest="new"))
        for number, (tool, amount) in enumerate(calls)
    ] == [None, None, earlier, None]


@pytest.mark.parametrize("reply,is_kept", [("Yes", True), ("Withheld", False)])
def test_the_last_reasoning_is_kept_only_if_its_answer_is_the_reply(reply, is_kept):
    note = AnswerNote("0", "step", START, reasoning="Hm", text_digest=short_digest("Yes"))

    assert (Reasoning("Hm", "0", "step") in shown_turn(turn(reply=reply, notes=[note])).parts) == is_kept


@pytest.mark.parametrize("start,counts", [("b", True), ("c", False)])
def test_a_summary_of_replaced_turns_is_not_used(start, counts):
    note = StartNote("last 2", start, "Summary")
    edit = turn("e", replaced=[turn("b"), turn("c"), turn("d", notes=[note])])

    assert edit.start_note("last 2") == (note if counts else None)


@pytest.mark.parametrize("api,field", [("responses", "output"), ("chat_completions", "content")])
def test_an_unedited_call_has_the_models_arguments_and_a_text_as_its_result(api, field):
    call = StoredCall(
        "step", "refund", {"shop": 7}, "succeeded", answer="0", output="Paid", asked=AskedCall("1", "pay", {})
    )
    stored = turn(calls=[call])

    assert [(part.arguments, part.asked_arguments) for part in shown_turn(stored).parts] == [({}, None)]
    assert history_of([stored, turn("b")], api)[2][field] == "Paid"
