"""Calls that a service refused because it had too many."""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ports.engine import Verdict
from wsaios.kernel.states import State
from wsaios.kernel.tasks.retry import MAX_REFUSED_WAIT_S, REFUSALS_PER_ATTEMPT
from wsaios.kernel.tasks.task import NewTask, Options


def test_a_refusal_costs_no_attempt_and_one_that_never_ends_does_end() -> None:
    rig = Rig()
    (number,) = rig.submit(NewTask("echo", b"{}", options=Options(max_attempts=2, backoff_max_s=0)))
    refusals = 0
    while number in rig.core.table.tasks:
        rig.end(Verdict.REFUSED)
        refusals += 1
        rig.now_us += int(MAX_REFUSED_WAIT_S * 1e6)
        rig.step()
    assert REFUSALS_PER_ATTEMPT < refusals <= 2 * REFUSALS_PER_ATTEMPT
    assert rig.ledger.tables.outcomes[number].state == State.FAILED


def test_what_may_run_at_most_once_is_not_repeated_when_refused() -> None:
    rig = Rig()
    (number,) = rig.submit(NewTask("echo", b"{}", options=Options(delivery="at_most_once")))
    rig.end(Verdict.REFUSED)
    assert rig.ledger.tables.outcomes[number].state == State.FAILED


@pytest.mark.parametrize("verdict", [Verdict.REFUSED, Verdict.FAILED])
def test_the_rows_of_a_call_that_was_refused_come_back_as_one_call_and_not_with_those_of_others(
    verdict: Verdict,
) -> None:
    rig = Rig()
    rig.submit(*[NewTask("vector", b"{}")] * 8)
    rig.end(verdict)
    times_us = []
    while len(rig.works) < 2:
        rig.now_us = rig.core.wake_us() or rig.now_us
        before = len(rig.works)
        rig.step()
        times_us += [rig.now_us] * (len(rig.works) - before)
    assert [len(work.attempts) for work in rig.works] == [4, 4]
    assert times_us[0] < times_us[1]
