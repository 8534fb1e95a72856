"""How many rows fit under a cap, given what has been spent and what is running."""

import pytest

from wsaios.kernel.costs.usage import NOTHING, Cap, Spend
from wsaios.scheduler.core.dispatch.spending.cap_account import CapAccount

pytestmark = pytest.mark.parametrize("unit", ["tokens", "nanocost"])


def account_after(unit, **sizes_by_handler):
    account = CapAccount(None)
    account.spent = NOTHING
    for handler, sizes in sizes_by_handler.items():
        for size in sizes:
            account.add(handler, Spend(1, **{unit: size}))
    return account


@pytest.mark.parametrize("limit, rows", [(419, 0), (420, 0), (421, 1), (430, 1), (431, 2)])
def test_the_running_rows_of_every_handler_reserve_their_own_average(unit, limit, rows):
    account = account_after(unit, small=[10] * 10, large=[100])
    running = {"small": 2, "large": 2}
    cap = Cap(**{unit: limit})
    assert account.reserved_by(running) == Spend(**{unit: 220})
    assert account.rows_allowed(cap, "small", running) == rows
    assert account.rows_surely_allowed(cap, "small", 4) <= rows


def test_an_incomplete_answer_is_charged_but_does_not_lower_the_average(unit):
    account = account_after(unit, ask=[100])
    account.add("ask", Spend(1, **{unit: 2}), whole=False)
    assert getattr(account.spent, unit) == 102
    assert account.reserved_by({"ask": 1}) == Spend(**{unit: 100})


def test_the_average_follows_rows_that_grow_late_in_a_batch(unit):
    account = account_after(unit, ask=[10] * 1000 + [1000] * 150)
    assert 900 < getattr(account.reserved_by({"ask": 1}), unit) <= 1000


def test_no_row_starts_until_the_usage_is_loaded(unit):
    assert CapAccount(None).rows_allowed(Cap(**{unit: 100}), "ask", {}) == 0
