"""The clock of a scheduler where that of the machine is put back."""

from types import SimpleNamespace

import pytest

from wsaios.bootstrap.clock import SystemClock

S = 1_000_000_000
HOUR_US = 3_600_000_000


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """The clocks of a machine, in seconds."""
    at = SimpleNamespace(steady=50, wall=1_000_000)
    clocks = SimpleNamespace(perf_counter_ns=lambda: at.steady * S, time_ns=lambda: at.wall * S)
    monkeypatch.setattr("wsaios.bootstrap.clock.time", clocks)
    return at


def pass_s(machine: SimpleNamespace, seconds: int) -> None:
    machine.steady += seconds
    machine.wall += seconds


def test_it_never_goes_back_and_is_right_again_after_twice_the_time(machine: SimpleNamespace) -> None:
    clock = SystemClock()
    machine.wall += 7200
    ahead_us = clock.now_us()
    machine.wall -= 7200
    assert clock.now_us() == ahead_us
    pass_s(machine, 7200)
    assert clock.now_us() == ahead_us + HOUR_US
    pass_s(machine, 7200)
    assert clock.now_us() == machine.wall * 1_000_000
    pass_s(machine, 10)
    assert clock.now_us() == machine.wall * 1_000_000


def test_what_a_ledger_has_seen_is_not_gone_through_again(machine: SimpleNamespace) -> None:
    clock = SystemClock()
    now_us = clock.now_us()
    assert clock.not_before(now_us - 5) == 0
    assert clock.not_before(now_us + HOUR_US) == 3600
    pass_s(machine, 1000)
    assert clock.now_us() == now_us + HOUR_US + 500_000_000


def test_it_advances_between_the_ticks_of_a_coarse_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    def last_tick_ns():
        return elapsed_ms // 16 * 16_000_000

    elapsed_ms = 0
    clocks = SimpleNamespace(
        perf_counter_ns=lambda: elapsed_ms * 1_000_000, monotonic_ns=last_tick_ns, time_ns=last_tick_ns
    )
    monkeypatch.setattr("wsaios.bootstrap.clock.time", clocks)
    clock = SystemClock()
    times_us = []
    while elapsed_ms < 100:
        elapsed_ms += 1
        times_us.append(clock.now_us())
        assert 0 <= elapsed_ms * 1000 - times_us[-1] < 16_000
    assert times_us == sorted(set(times_us))
