"""The text of `wsaios task transcript`, and of answers in `wsaios task show`."""

from datetime import UTC, datetime

from wsaios import TaskStep, TranscriptStep
from wsaios.cli.common.transcript import transcript_lines
from wsaios.cli.common.views import open_wait_lines, step_lines
from wsaios.kernel.costs.usage import Usage

AT = datetime(2027, 1, 4, 3, tzinfo=UTC)
PARAMETERS = {"properties": {"to": True, "amount": {"description": "In cents."}}}
PAY = {"name": "pay", "description": "Pay someone.", "parameters": PARAMETERS}


def entry(kind, label, state="succeeded", **fields):
    return TranscriptStep(label, kind, state, AT, id=label, label=label, **fields)


def message(role, content, kind="text"):
    return {"role": role, "parts": [{"type": kind, "content": content}]}


def lines_of(*entries):
    return [line.removeprefix("2027-01-04 03:00:00  ") for line in transcript_lines("task_1", entries)]


def test_a_model_call_has_its_figures_settings_and_whole_texts():
    call = entry(
        "model",
        "draft",
        model="gpt",
        child="task_2",
        duration_s=0.25,
        usage=Usage(calls=1, input_tokens=1200, output_tokens=9, cost=0.5),
        conversation=1,
        dropped=2,
        settings={"seed": 1, "tools": [{"function": PAY}, {"type": "web_search"}]},
        input=[message("user", "one\ntwo \x1b[2J")],
        output=[message("assistant", "Hm", "reasoning") | {"finish_reason": "length"}],
    )
    assert lines_of(call) == [
        "model gpt  step draft  250 ms  1,200 in, 9 out  cost 0.50",
        "  settings   seed=1",
        "  offers     pay(to, amount): Pay someone.",
        "               amount: In cents.",
        "  offers     web_search",
        "  left out   2 earlier messages",
        "  user       one",
        "             two \\x1b[2J",
        "  reasoning  Hm",
        "  ended by   length",
    ]


def test_several_conversations_are_numbered_and_a_note_is_printed_once():
    unpriced = Usage(calls=1, unpriced=1)
    calls = [entry("model", "gpt", model="gpt", conversation=number, note="Not kept.") for number in (1, 2)]
    failed = entry(
        "model", "gpt", "failed", model="gpt", usage=unpriced, error="No", child="task_2", handler="model/gpt"
    )
    assert lines_of(entry("tool", "pay", conversation_name="T-1"), *calls, failed) == [
        "tool pay  conversation T-1",
        "model gpt  conversation 1",
        "model gpt  conversation 2",
        "model gpt  failed  0 in, 0 out  no price",
        "  error      No",
        "  child      task_2 (model/gpt)",
        "",
        "Not kept.",
    ]


def test_approvals_and_children_say_where_to_go_next():
    assert lines_of(
        entry("approval", "pay", show={"amount": 42}, result=False, sent_by="user:ann"),
        entry("approval", "it's ok#2", "waiting", event="it's ok"),
        entry("wait_for", "mail", "waiting", event="mail"),
        entry("call_many", "grade", child="batch_1", handler="grade", rows=3, row_tasks=["task_2", "task_3"]),
    ) == [
        "approval pay",
        '  shows      {"amount":42}',
        "  answer     false",
        "  sent by    user:ann",
        "approval it's ok#2  waiting",
        "  to answer  wsaios task signal task_1 'it'\"'\"'s ok#2' --data true",
        "wait_for mail  waiting",
        "  event      mail",
        "call_many grade",
        "  child      batch_1 (grade)",
        "  rows       task_2 task_3 and 1 more",
    ]


def test_a_long_answer_does_not_hide_its_tool_calls_among_the_steps():
    call = {"id": "c1", "function": {"name": "pay", "arguments": '{"amount": 42}'}}
    answer = {"role": "assistant", "reasoning": "Hm", "content": "a\n" * 500, "tool_calls": [call]}
    _, row = step_lines([TaskStep("ask", "call", "succeeded", AT, result={"choices": [{"message": answer}]})])
    assert row.endswith(f'  {"a " * 149}a…  pay({{"amount":42}})')
    assert "Hm" not in row


def test_a_response_without_words_shows_its_json_among_the_steps():
    failed = {"object": "response", "output": [], "error": {"message": "overloaded"}}
    _, row = step_lines([TaskStep("ask", "step", "succeeded", AT, result=failed)])
    assert row.endswith('"error":{"message":"overloaded"}}')


def test_an_open_wait_is_shown_in_full_below_the_table_of_steps():
    text = "word " * 1000
    steps = [
        TaskStep("answered", "wait_for", "succeeded", AT, show=text),
        TaskStep("short", "wait_for", "waiting", AT, show="Pay?"),
        TaskStep("long", "wait_for", "waiting", AT, show={"text": text, "to": "ann"}),
    ]
    assert list(open_wait_lines(steps)) == [f'long shows: {{"text":"{text}","to":"ann"}}', ""]
