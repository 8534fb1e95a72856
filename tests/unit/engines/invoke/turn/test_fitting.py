"""Which turns a history and a request have."""

import json

import pytest

from tests.unit.kernel.chats.turns import turn
from wsaios.engines.invoke.durable.turn.fitting import Fitting, is_refusal
from wsaios.engines.invoke.durable.turn.window import choose_window
from wsaios.kernel.chats.history import history_of
from wsaios.kernel.chats.stored import RefusalNote, StartNote, StoredPage
from wsaios.kernel.errors import TaskFailed
from wsaios.kernel.providers.stored_response import StoredResponse

SYSTEM = {"role": "system", "content": "0"}


def failure(status, message="No"):
    return TaskFailed("task", "failed", "ErrorResponse", message, StoredResponse(status, {}, {}).as_traceback())


TOO_LONG = failure(400, "This model's maximum context length is 4096 tokens")


def turns_of(tasks, **notes):
    return [turn(task, text=task.upper(), reply="-", notes=notes.get(task, [])) for task in tasks]


def fitting_of(tasks, start=""):
    turns = turns_of(tasks)
    return Fitting([SYSTEM, *history_of(turns, "chat_completions")], turns, start)


def sent_by(fitting):
    return "".join(item["content"] for item in fitting.items())


def test_only_an_objection_to_the_content_is_a_refusal():
    refusals = [failure(400), failure(413), failure(500, TOO_LONG.message), TaskFailed("", "", "InvalidInput", "")]

    assert all(map(is_refusal, refusals))
    assert not any(map(is_refusal, [failure(401), failure(500), TaskFailed("", "", "ValueError", "")]))


@pytest.mark.parametrize("error", [TOO_LONG, failure(413)])
def test_a_request_loses_half_of_its_earlier_turns_until_it_has_none(error):
    fitting = fitting_of("abcde")
    sent = []
    while fitting.shorten(error):
        sent.append(sent_by(fitting))

    assert sent == ["0C-D-E", "0D-E", "0E"]
    assert fitting.note_of(error) == RefusalNote(keeps_chars=1000)


@pytest.mark.parametrize("message, chars", [("content_filter", 0), ("No such parameter", None)])
def test_other_refusals_shorten_nothing(message, chars):
    fitting = fitting_of("abc", "b")

    assert not fitting.shorten(failure(400, message))
    assert (sent_by(fitting), fitting.note_of(failure(400, message))) == ("0B-C", RefusalNote(keeps_chars=chars))


@pytest.mark.parametrize(
    "texts, sent",
    [("ABCD", "CD"), ("ABCDCX", "CDCX"), ("ABCX", "CX"), ("XBCD", "XCD"), ("AXCD", "AXCD"), ("XYZ", "XYZ")],
)
def test_only_turns_that_the_request_has_word_for_word_are_left_out(texts, sent):
    assert sent_by(Fitting([{"role": "user", "content": text} for text in texts], turns_of("abcd"), "c")) == sent


@pytest.mark.parametrize(
    "texts, note",
    [
        (["A B C D"], RefusalNote(keeps_chars=1000, start="c")),
        (["D?"], RefusalNote(keeps_chars=1000)),
        (["C", "X"], RefusalNote(keeps_chars=1000)),
        (["X"], None),
    ],
)
def test_a_refusal_only_counts_for_the_turns_that_the_request_has(texts, note):
    fitting = Fitting([{"role": "user", "content": text} for text in texts], turns_of("abcd"), "d")

    assert not fitting.shorten(TOO_LONG)
    assert fitting.note_of(TOO_LONG) == note


@pytest.mark.parametrize(
    "last, notes, has_more, tasks, moves",
    [
        (None, {}, False, "abcde", False),
        (5, {}, False, "abcde", False),
        (4, {}, False, "cde", True),
        (4, {"d": [StartNote("last 4", "b")]}, True, "bcde", False),
        (4, {"d": [StartNote("last 9", "b")]}, False, "cde", True),
        (None, {}, True, "bcde", True),
        (None, {"d": [RefusalNote(start="c")], "e": [RefusalNote(start="d")]}, False, "cde", False),
    ],
)
async def test_the_start_of_a_history_moves_by_a_quarter_and_then_stays(last, notes, has_more, tasks, moves):
    window = await choose_window(StoredPage(turns_of("abcde", **notes), "a" if has_more else None), last, None)

    assert "".join(turn.task for turn in window.turns) == tasks
    assert window.move == (StartNote(f"last {last}", tasks[0]) if moves else None)


@pytest.mark.parametrize("answer, summary", [(" New ", "New"), (" ", "Old"), (failure(400), "Old")])
async def test_a_summary_covers_the_old_one_and_the_dropped_turns(answer, summary):
    async def summarize(prompt):
        assert [message["content"] for message in json.loads(prompt.splitlines()[0])[1:]] == ["Old", "B", "-"]
        if isinstance(answer, Exception):
            raise answer
        return answer

    turns = turns_of("abcd", c=[StartNote("last 2, summarized", "b", "Old")])
    window = await choose_window(StoredPage(turns, None), 2, summarize)

    assert window == (turns[2:], summary, StartNote("last 2, summarized", "c", summary))


async def test_an_outage_loses_no_summary_and_none_is_bought_of_nothing():
    async def summarize(prompt):
        raise failure(503)

    with pytest.raises(TaskFailed):
        await choose_window(StoredPage(turns_of("ab"), None), 1, summarize)
    assert (await choose_window(StoredPage(turns_of("b"), "b"), 1, summarize)).summary == ""
