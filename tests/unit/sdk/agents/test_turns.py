"""Which answer has asked for a tool call."""

import contextvars
import json
import weakref

import pytest

from wsaios.sdk.agents.turns import OpenTurns, begin_turn

BLOCK = "block"


class Run:
    """Code that sends requests in a context of its own, as a task does."""

    def __init__(self, turns, block=BLOCK):
        self.turns = turns
        self.block = block
        self.context = contextvars.Context()

    def ask(self, request, *calls, scope="", body=None):
        """Send a request, whose answer has these calls. Each is an id, a tool and its arguments."""
        items = [
            {"type": "function_call", "call_id": call_id, "name": tool, "arguments": arguments}
            for call_id, tool, arguments in calls
        ]
        self.context.run(begin_turn, self.block)
        self.context.run(self.turns.note_request, body or {})
        self.context.run(self.turns.note_answer, scope, request, json.dumps({"output": items}).encode())

    def candidates(self, tool, **arguments):
        return self.context.run(self.turns.candidates, self.block, "", tool, arguments)

    def causes(self, tool, **arguments):
        return [candidate.turn.request for candidate in self.candidates(tool, **arguments)]

    def own(self, scope=""):
        return [turn.request for turn in self.context.run(self.turns.own, scope)]


@pytest.fixture
def turns():
    return OpenTurns()


def result_of(call_id):
    return {"messages": [{"role": "tool", "tool_call_id": call_id}]}


def test_a_call_belongs_to_its_own_run_and_else_to_its_own_block(turns):
    ann = Run(turns)
    ann.ask("ann", ("1", "refund", "{}"))
    Run(turns).ask("bob", ("2", "refund", "{}"))
    Run(turns, "other block").ask("eve", ("3", "refund", "{}"))
    Run(turns).ask("inside a step", ("4", "refund", "{}"), scope="outer")

    assert ann.causes("refund") == ["ann"]
    assert Run(turns).causes("refund") == ["ann", "bob"]


def test_the_name_of_a_tool_counts_before_its_arguments(turns):
    run = Run(turns)
    run.ask("renamed", ("1", "pay_back", '{"order": 1}'))
    run.ask("second", ("2", "refund", {"order": 2}))
    run.ask("third", ("3", "refund", '{"order": 3}'))
    run.ask("no arguments", ("4", "greet", ""))

    assert run.causes("refund", order=2) == ["second"]
    assert run.causes("refund", order=1) == ["second", "third"]
    assert run.causes("repay", order=1) == ["renamed"]
    assert run.causes("repay", order=9) == []
    assert run.causes("welcome") == ["no arguments"]


def test_a_turn_is_open_until_its_calls_are_taken(turns):
    run = Run(turns)
    run.ask("first", ("1", "refund", "{}"))
    assert (run.own(), run.own("outer"), len(turns.runs())) == (["first"], [], 1)

    (candidate,) = run.candidates("refund")
    candidate.call.is_taken = True
    assert (run.own(), run.causes("refund"), turns.runs()) == ([], [], set())


@pytest.mark.parametrize(
    "body",
    [
        result_of("1"),
        {"input": [{"type": "function_call_output", "call_id": "1"}]},
        {"messages": [{"role": "user", "content": [{"tool_use_id": "1"}]}]},
    ],
)
def test_a_request_with_a_result_closes_its_turn_and_continues_its_run(turns, body):
    run = Run(turns)
    run.ask("first", ("1", "refund", "{}"))
    Run(turns).ask("another run with the same ids", ("1", "mail", "{}"))
    runs = turns.runs()
    run.ask("second", ("2", "refund", "{}"), body=body)

    assert run.own() == ["second"]
    assert turns.runs() == runs


@pytest.mark.parametrize("call_ids, body", [(["1", "1"], result_of("1")), (["1"], result_of("2")), ([None], {})])
def test_a_request_closes_no_turn_unless_it_is_clear_which(turns, call_ids, body):
    for call_id in call_ids:
        Run(turns).ask("open", (call_id, "refund", "{}"))
    Run(turns).ask("next", body=body)

    assert Run(turns).causes("refund") == ["open"] * len(call_ids)


def test_a_choice_without_a_message_or_calls_asks_for_nothing(turns):
    call = {"id": "1", "function": {"name": "refund", "arguments": "{}"}}
    answer = {"choices": [{}, {"message": {"tool_calls": None}}, {"message": {"tool_calls": [call]}}]}
    run = Run(turns)
    run.context.run(begin_turn, BLOCK)
    run.context.run(turns.note_answer, "", "chat", json.dumps(answer).encode())

    assert run.causes("refund") == ["chat"]


def test_a_closed_turn_is_freed(turns):
    run = Run(turns)
    run.ask("first", ("1", "refund", "{}"))
    first_turn = weakref.ref(run.candidates("refund")[0].turn)
    run.ask("second", body=result_of("1"))
    run.ask("third")

    assert first_turn() is None
