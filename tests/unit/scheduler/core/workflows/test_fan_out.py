"""Expensive expressions are spread over steps of the core, so that no other work waits for them."""

import pytest

from tests.doubles.ledger import SimLedger
from tests.unit.scheduler.core.triggers.alarm import Alarm
from wsaios.kernel.ports.ledger import Commit
from wsaios.kernel.tasks.task import NewTask
from wsaios.sdk.workflows import Workflow

NUMBERS = list(range(500))
FEW = 25


@pytest.fixture
def begun(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """How many tasks each step of the core began."""
    sizes: list[int] = []
    prepare = SimLedger.prepare

    def counted(ledger: SimLedger, commit: Commit) -> object:
        sizes.append(len(commit.payloads))
        return prepare(ledger, commit)

    monkeypatch.setattr(SimLedger, "prepare", counted)
    return sizes


def fan_out(argument: str) -> Workflow:
    flow = Workflow("fan", input={"x": {"type": "array"}})
    flow.step("each", handler="echo", foreach="input.x", args={"v": argument})
    return flow


def choices(count: int) -> Workflow:
    flow = Workflow("choices", input={"x": {"type": "array"}})
    for number in range(count):
        flow.step(f"s{number}", handler="echo", when=f"input.x.exists(x, x == {number})")
    return flow


@pytest.mark.parametrize(
    "flow, given, count",
    [
        (fan_out("${input.x.exists(x, x == item)}"), NUMBERS, 500),
        (fan_out("${input.x}"), ["x" * 1000] * 200, 200),
        (choices(100), NUMBERS, 100),
    ],
    ids=["expressions of items", "large arguments", "conditions"],
)
def test_expensive_items_start_a_few_per_step(
    begun: list[int], flow: Workflow, given: list[object], count: int
) -> None:
    alarm = Alarm()
    alarm.start(flow, {"x": given})
    alarm.until(alarm.now_us)
    assert sum(begun) == count
    assert max(begun) < FEW


def test_other_work_starts_between_the_items_of_an_expensive_fan_out(begun: list[int]) -> None:
    alarm = Alarm()
    alarm.start(fan_out("${input.x.exists(x, x == item)}"), {"x": NUMBERS})
    alarm.submit(NewTask("echo", b"{}"))
    assert {} in alarm.started()
    assert sum(begun) < len(NUMBERS)


def test_cheap_items_begin_at_once(begun: list[int]) -> None:
    alarm = Alarm()
    alarm.start(fan_out("${item}"), {"x": NUMBERS})
    assert max(begun) == len(NUMBERS)
