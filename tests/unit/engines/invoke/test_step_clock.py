from types import SimpleNamespace

import pytest

from wsaios.engines.invoke.durable.step_clock import StepClock
from wsaios.kernel.functions.durable import StepRecord

S = 1_000_000


@pytest.fixture
def machine(monkeypatch):
    at = SimpleNamespace(seconds=50)
    clocks = SimpleNamespace(perf_counter=lambda: at.seconds)
    monkeypatch.setattr("wsaios.engines.invoke.durable.step_clock.time", clocks)
    return at


def test_steps_that_begin_at_once_have_different_starts(machine):
    clock = StepClock()
    clock.observe(1000 * S)
    assert [clock.start_us(), clock.start_us()] == [1000 * S + 1, 1000 * S + 2]


@pytest.mark.parametrize("told_s, expected_s", [(1001, 1007), (1020, 1022)])
def test_it_follows_a_scheduler_that_is_ahead_and_ignores_a_late_answer(machine, told_s, expected_s):
    clock = StepClock()
    clock.observe(1000 * S)
    machine.seconds += 5
    clock.observe(told_s * S)
    machine.seconds += 2
    assert (expected_s - 0.01) * S < clock.start_us() <= expected_s * S


def test_it_stays_behind_the_scheduler_on_a_machine_whose_clock_is_fast(machine):
    clock = StepClock()
    clock.observe(1000 * S)
    machine.seconds += 3600 * 1.0005
    assert 4596 * S < clock.start_us() < 4600 * S


@pytest.mark.parametrize("dated_us, started_us", [(0, 10), (4, 4), (12, 10)])
def test_no_step_starts_after_its_end(dated_us, started_us):
    step = StepRecord("pay", "step", started_us=dated_us)
    step.end(10)
    assert (step.started_us, step.ended_us) == (started_us, 10)
