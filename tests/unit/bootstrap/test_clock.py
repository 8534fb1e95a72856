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
    clocks = SimpleNamespace(monotonic_ns=lambda: at.steady * S, time_ns=lambda: at.wall * S)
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
