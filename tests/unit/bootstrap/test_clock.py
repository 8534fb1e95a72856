"""The clock of a scheduler where that of the machine is put back."""

from itertools import count
from types import SimpleNamespace

import pytest

from wsaios.bootstrap.clock import SystemClock

S = 1_000_000_000
HOUR_US = 3_600_000_000


def exact(_name):
    return SimpleNamespace(resolution=1e-9)


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """The clocks of a machine, in seconds."""
    at = SimpleNamespace(steady=50, wall=1_000_000)
    clocks = SimpleNamespace(perf_counter_ns=lambda: at.steady * S, time_ns=lambda: at.wall * S, get_clock_info=exact)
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


def test_it_keeps_the_time_between_the_ticks_of_a_coarse_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    def last_tick_ns():
        return elapsed_ms // 16 * 16_000_000

    elapsed_ms = 0
    clocks = SimpleNamespace(
        perf_counter_ns=lambda: elapsed_ms * 1_000_000,
        monotonic_ns=last_tick_ns,
        time_ns=last_tick_ns,
        get_clock_info=lambda _: SimpleNamespace(resolution=0.016),
    )
    monkeypatch.setattr("wsaios.bootstrap.clock.time", clocks)
    clock = SystemClock()
    while elapsed_ms < 100:
        elapsed_ms += 1
        assert clock.now_us() == elapsed_ms * 1000


@pytest.mark.parametrize("paused_read", range(8))
def test_a_thread_that_pauses_between_two_readings_does_not_put_it_ahead(monkeypatch, paused_read):
    def read_ns():
        nonlocal true_ns
        before_ns = true_ns
        true_ns += S if next(reads) == paused_read else 1000
        return before_ns

    true_ns = 0
    reads = count()
    clocks = SimpleNamespace(perf_counter_ns=read_ns, time_ns=read_ns, get_clock_info=exact)
    monkeypatch.setattr("wsaios.bootstrap.clock.time", clocks)
    clock = SystemClock()
    times_us = []
    for _ in range(5):
        times_us.append(clock.now_us())
        assert times_us[-1] * 1000 <= true_ns
    assert times_us == sorted(times_us)
