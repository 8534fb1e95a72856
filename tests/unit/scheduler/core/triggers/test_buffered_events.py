"""Events that are sent to a run before a step of it waits for them."""

from typing import Any

import pytest

from tests.unit.scheduler.core.triggers.alarm import Alarm
from wsaios.kernel.ports.engine import Verdict
from wsaios.kernel.ports.events import Act, Scope, Signal
from wsaios.kernel.workflows.run import EARLY, Run, RunState
from wsaios.scheduler.core.workflows import event_waits
from wsaios.scheduler.core.workflows.live_run import ResultCache
from wsaios.sdk.workflows import Workflow


def asks(filter_: str = "true", **wait_for: Any) -> Workflow:
    """Works, and then waits for two approvals, one after the other."""
    flow = Workflow("asks", output="${[steps.one.result, steps.two.result]}")
    flow.step("first", handler="echo")
    event = {"event": "go"} | ({"filter": filter_} if filter_ else {}) | wait_for
    flow.step("one", wait_for=event, depends_on="first")
    flow.step("two", wait_for={"event": "go"}, depends_on="one")
    return flow


def send(alarm: Alarm, run: int, data: str, event: str = "go", step: str = "") -> Any:
    return alarm.ask(lambda token: Signal(token, event, data, run, step))


def kept(alarm: Alarm) -> int:
    return sum(number == EARLY for _, number, _ in alarm.ledger.tables.steps)


def only(alarm: Alarm) -> Run:
    (run,) = alarm.runs()
    return run


@pytest.mark.parametrize("dies", [False, True])
def test_early_events_are_consumed_in_order_by_one_step_each(*, dies: bool) -> None:
    alarm = Alarm()
    run = alarm.start(asks())
    assert [send(alarm, run, data) for data in ("1", "2", "3")] == [0, 0, 0]
    if dies:
        alarm.restart(1000)
    assert kept(alarm) == 3
    alarm.end()
    assert (only(alarm).output, kept(alarm)) == ("[1,2]", 0)


def test_a_buffered_event_is_acknowledged_after_its_commit() -> None:
    alarm = Alarm()
    run = alarm.start(asks())
    effects = alarm.core.step([Signal("token", "go", "1", run)], alarm.now_us)
    assert ([reply.value for reply in effects.replies], len(effects.commit.steps)) == ([0], 1)
    alarm.restart(1000)
    assert kept(alarm) == 0
    alarm.end()
    assert alarm.steps()["one"] == "waiting"


def test_of_steps_that_wait_the_one_that_has_waited_longest_takes_what_is_sent_to_their_run() -> None:
    alarm = Alarm()
    flow = Workflow("both")
    flow.step("first", handler="echo")
    flow.step("a", wait_for={"event": "go"}, depends_on="first")
    flow.step("b", wait_for={"event": "go", "filter": "true"})
    run = alarm.start(flow)
    alarm.now_us += 1000
    alarm.end()
    assert send(alarm, run, "1") == 1
    assert alarm.steps() == {"first": "succeeded", "a": "waiting", "b": "succeeded"}
    alarm.restart(1000)
    assert send(alarm, run, "2") == 1
    assert (only(alarm).state, kept(alarm)) == (6, 0)


@pytest.mark.parametrize("wait_for", [{"event": "go"}, {"event": "go", "filter": "event.data > 0"}])
def test_an_event_must_name_one_of_the_steps_that_wait_alike_also_after_the_first(wait_for: Any) -> None:
    alarm = Alarm()
    flow = Workflow("pays", output="${[steps.manager.result, steps.finance.result]}")
    flow.step("manager", wait_for=wait_for)
    flow.step("finance", wait_for=wait_for, depends_on="manager")
    run = alarm.start(flow)
    for data, step in (("1", "manager"), ("2", "finance")):
        assert "the steps 'manager', 'finance' wait for 'go'" in str(send(alarm, run, "9"))
        assert send(alarm, run, data, step=step) == 1
    assert only(alarm).output == "[1,2]"


def test_a_step_that_was_skipped_needs_no_telling_apart() -> None:
    alarm = Alarm()
    flow = Workflow("either")
    flow.step("manager", wait_for={"event": "go"}, when="false")
    flow.step("director", wait_for={"event": "go"})
    assert send(alarm, alarm.start(flow), "1") == 1


def test_an_event_for_a_step_is_kept_for_that_step() -> None:
    alarm = Alarm()
    run = alarm.start(asks())
    assert send(alarm, run, "2", "", "two") == 0
    alarm.end()
    assert alarm.steps()["one"] == "waiting"
    assert send(alarm, run, "1") == 1
    assert only(alarm).output == "[1,2]"


@pytest.mark.parametrize("memory", [1 << 20, 0])
def test_a_filter_chooses_among_what_was_kept_also_when_it_reads_what_is_not_in_memory(memory: int) -> None:
    alarm = Alarm()
    run = alarm.start(asks("event.data > steps.first.result"))
    for data in ("1", "5", "6"):
        send(alarm, run, data)
    alarm.core.runs._steps.cache = ResultCache(memory)  # noqa: SLF001  # no setting says it
    alarm.end()
    assert only(alarm).output == "[5,1]"


def test_what_was_kept_is_taken_although_the_time_passes_before_its_filter_can_be_read() -> None:
    alarm = Alarm()
    run = alarm.start(asks("event.data > steps.first.result", timeout_s=10))
    send(alarm, run, "5")
    alarm.core.runs._steps.cache = ResultCache(0)  # noqa: SLF001  # as above
    answer = alarm.ledger.commit(alarm.core.step([alarm.ended()], alarm.now_us).commit)
    alarm.ledger.commit(alarm.core.step([], alarm.now_us, answer).commit)
    assert alarm.steps()["one"] == "waiting"
    alarm.restart(20_000_000)
    assert alarm.steps()["one"] == "succeeded"


def test_a_run_that_is_paused_takes_events_and_continues_with_them_later() -> None:
    alarm = Alarm()
    run = alarm.start(asks())
    alarm.ask(lambda token: Act(token, "pause", Scope("run", run)))
    assert [send(alarm, run, data) for data in ("1", "2")] == [0, 0]
    alarm.end()
    alarm.restart(1000)
    alarm.ask(lambda token: Act(token, "resume", Scope("run", run)))
    assert only(alarm).output == "[1,2]"


def test_what_no_step_will_ever_take_is_refused_and_says_what_the_run_waits_for() -> None:
    alarm = Alarm()
    run = alarm.start(asks("event.data > 1"))
    for event, step in (("come", ""), ("go", "first")):
        told = str(send(alarm, run, "1", event, step))
        assert told.endswith("; it waits for 'go' (step 'one'), 'go' (step 'two')")
        assert f"it will not wait for {'step' if step else 'event'} '{step or event}'" in told
    alarm.end()
    send(alarm, run, "2")
    assert send(alarm, run, "3") == 1
    assert "it has ended" in str(send(alarm, run, "4"))
    again = alarm.start(asks())
    alarm.ask(lambda token: Act(token, "pause", Scope("run", again)))
    send(alarm, again, "1")
    alarm.ask(lambda token: Act(token, "cancel", Scope("run", again)))
    assert "it has ended" in str(send(alarm, again, "2"))


@pytest.mark.parametrize("dies", [False, True])
@pytest.mark.parametrize("how", ["fails", "is cancelled"])
def test_what_no_step_took_is_there_when_the_run_is_tried_once_more(how: str, *, dies: bool) -> None:
    alarm = Alarm()
    run = alarm.start(asks())
    assert [send(alarm, run, data) for data in ("1", "2", "3")] == [0, 0, 0]
    if how == "fails":
        alarm.end(Verdict.GIVEN_UP)
    else:
        alarm.ask(lambda token: Act(token, "cancel", Scope("run", run)))
        alarm.end(Verdict.CANCELLED)
    assert (RunState(only(alarm).state).ended, kept(alarm)) == (True, 3)
    if dies:
        alarm.restart(1000)
    alarm.ask(lambda token: Act(token, "replay", Scope("run", run)))
    alarm.end()
    assert (only(alarm).output, kept(alarm)) == ("[1,2]", 0)


def test_the_number_of_buffered_events_per_run_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    alarm = Alarm()
    run = alarm.start(asks())
    monkeypatch.setattr(event_waits, "EARLY_EVENTS", 2)
    large = f'"{"é" * (event_waits.EARLY_BYTES // 2)}"'
    assert "it can buffer at most 4 MiB of events" in str(send(alarm, run, large))
    for data in ("1", "2"):
        send(alarm, run, data)
    assert "its buffer is full at 2 events; send more after its steps consume some" in str(send(alarm, run, "3"))
    alarm.end()
    assert only(alarm).output == "[1,2]"


def test_a_resent_event_is_buffered_once_even_if_the_first_outcome_is_unknown() -> None:
    alarm = Alarm()
    run = alarm.start(asks())

    def sent(token: str, *, again: bool) -> Signal:
        return Signal(token, "go", "1", run, "", "client 1", again)

    alarm.step(sent("a", again=False), sent("b", again=True))
    alarm.step(sent("c", again=True))
    alarm.restart(1000)
    alarm.step(sent("d", again=True))
    assert [alarm.replies[token] for token in "abcd"] == [0] * 4
    assert kept(alarm) == 1
