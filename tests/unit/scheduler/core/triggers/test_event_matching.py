"""Expensive filters are spread over steps of the core: no other work waits, and nothing is checked twice."""

from collections.abc import Mapping
from typing import Any

import pytest

from tests.unit.scheduler.core.triggers.alarm import Alarm
from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.expression import Expression
from wsaios.kernel.ports.events import Emit, Signal
from wsaios.kernel.tasks.task import NewTask
from wsaios.kernel.workflows.run import EARLY
from wsaios.scheduler.expressions.cel import Cel
from wsaios.sdk.workflows import Workflow

ORDERS = list(range(2000))
FEW = 10


class Counted:
    """An expression that writes down what event it is asked about."""

    def __init__(self, inner: Expression, seen: list[JsonValue]) -> None:
        self._inner, self._seen = inner, seen
        self.source, self.references = inner.source, inner.references

    def evaluate(self, context: Mapping[str, JsonValue]) -> JsonValue:
        event = context.get("event")
        if isinstance(event, dict):
            self._seen.append(event["data"])
        return self._inner.evaluate(context)


class Counting(Cel):
    """CEL that knows which events its expressions were asked about."""

    def __init__(self) -> None:
        super().__init__()
        self.seen: list[JsonValue] = []

    def compile(self, source: str) -> Any:
        return Counted(super().compile(source), self.seen)


def expensive(*, early: bool = False, timeout_s: float | None = None) -> Workflow:
    """Waits for one of its orders."""
    flow = Workflow("dear", input={"orders": {"type": "array"}})
    if early:
        flow.step("first", handler="echo")
    wait_for = {"event": "paid", "filter": "input.orders.exists(o, o == event.data)"}
    wait_for |= {} if timeout_s is None else {"timeout_s": timeout_s}  # type: ignore[dict-item]  # it is a number
    flow.step("paid", wait_for=wait_for, depends_on="first" if early else ())
    return flow


def counting(alarm: Alarm) -> list[JsonValue]:
    language = Counting()
    alarm.core.runs.set_language(language)
    return language.seen


def send(alarm: Alarm, run: int, number: int) -> object:
    return alarm.ask(lambda token: Signal(token, "paid", str(number), run))


def finish(alarm: Alarm) -> int:
    """Step as long as the core asks for it at once; how many steps it took."""
    steps = 0
    while alarm.core.wake_us() == alarm.now_us:
        alarm.step()
        steps += 1
    return steps


def test_kept_events_are_looked_at_a_few_in_each_step_and_each_once() -> None:
    alarm = Alarm()
    seen = counting(alarm)
    run = alarm.start(expensive(early=True), {"orders": ORDERS})
    sent = [*range(-40, 0), 7, 8]
    for number in sent:
        assert send(alarm, run, number) == 0
    alarm.end()
    assert 0 < len(seen) < FEW
    assert alarm.steps()["paid"] == "waiting"
    alarm.submit(NewTask("echo", b"{}"))
    assert alarm.works
    assert len(seen) < 2 * FEW
    assert finish(alarm) > len(sent) // FEW
    assert (seen, alarm.steps()["paid"]) == (sent[:-1], "succeeded")


def test_what_is_sent_while_kept_events_are_looked_through_waits_for_its_turn() -> None:
    alarm = Alarm()
    run = alarm.start(expensive(early=True, timeout_s=10), {"orders": ORDERS})
    for number in (*range(-40, 0), 7):
        send(alarm, run, number)
    alarm.end()
    alarm.now_us += 20_000_000
    alarm.step(
        Signal("late", "paid", "8", run, "", "client 1"), Signal("later", "paid", "8", run, "", "client 1", True)
    )
    assert "late" not in alarm.replies
    finish(alarm)
    assert alarm.steps()["paid"] == "succeeded"
    assert "it has ended" in str(alarm.replies["late"])
    (row,) = [row for (_, number, _), row in alarm.ledger.tables.steps.items() if number == 1]
    assert row.data == "7"


def test_what_is_sent_again_while_the_first_one_waits_for_its_turn_is_one_event() -> None:
    alarm = Alarm()
    flow = expensive(early=True)
    flow.step("next", wait_for={"event": "paid"}, depends_on="paid")
    run = alarm.start(flow, {"orders": ORDERS})
    for number in range(-40, 0):
        send(alarm, run, number)
    alarm.end()
    alarm.step(Signal("first", "paid", "-50", run, "", "client 1"))
    alarm.step(Signal("again", "paid", "-50", run, "", "client 1", again=True))
    assert not {"first", "again"} & set(alarm.replies)
    finish(alarm)
    assert [alarm.replies[token] for token in ("first", "again")] == [0, 0]
    assert sum(number == EARLY for _, number, _ in alarm.ledger.tables.steps) == 41


def test_a_step_that_takes_nothing_of_what_was_kept_ends_when_its_time_is_over() -> None:
    alarm = Alarm()
    run = alarm.start(expensive(early=True, timeout_s=10), {"orders": ORDERS})
    for number in range(-40, 0):
        send(alarm, run, number)
    alarm.end()
    alarm.now_us += 20_000_000
    alarm.step()
    assert alarm.steps()["paid"] == "waiting"
    finish(alarm)
    assert alarm.steps()["paid"] == "failed"


@pytest.mark.parametrize("all_", [Signal, Emit])
def test_an_event_for_many_expensive_filters_is_delivered_in_one_commit_after_many_steps(
    all_: type[Signal | Emit],
) -> None:
    alarm = Alarm()
    seen = counting(alarm)
    runs = [alarm.start(expensive(timeout_s=10), {"orders": ORDERS}) for _ in range(30)]
    event = Signal("sent", "paid", "7") if all_ is Signal else Emit("sent", "paid", 7)
    alarm.step(event)
    assert len(seen) < FEW
    alarm.submit(NewTask("echo", b"{}"))
    assert alarm.works
    while "sent" not in alarm.replies:
        assert {alarm.steps(run)["paid"] for run in runs} == {"waiting"}
        alarm.now_us += 5_000_000
        alarm.step()
    assert alarm.now_us > alarm.runs()[0].created_us + 10_000_000
    assert (len(seen), {alarm.steps(run)["paid"] for run in runs}) == (len(runs), {"succeeded"})


def test_a_filter_over_many_buffered_events_lets_the_core_become_idle() -> None:
    alarm = Alarm()
    run = alarm.start(expensive(early=True), {"orders": ORDERS})
    for number in range(-40, 0):
        send(alarm, run, number)
    alarm.end()
    assert alarm.core.wake_us() == alarm.now_us
    alarm.core.runs.matcher.suspended = True
    assert alarm.core.wake_us() is None
    alarm.restart(1000)
    finish(alarm)
    assert alarm.steps()["paid"] == "waiting"
