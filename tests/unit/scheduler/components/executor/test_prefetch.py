"""How many calls may wait beyond the slots."""

from wsaios.scheduler.components.executor.prefetch import PrefetchAllowance


def test_the_latest_allowance_counts_for_each_handler_of_each_lane() -> None:
    prefetch = PrefetchAllowance()
    assert (prefetch.rows("a", "f"), prefetch.most("a")) == (0, 0)
    prefetch.set_allowance("a", "f", 5)
    prefetch.set_allowance("a", "g", 9)
    prefetch.set_allowance("b", "f", 2)
    assert (prefetch.rows("a", "f"), prefetch.rows("a", "g"), prefetch.rows("b", "f"), prefetch.rows("b", "g")) == (
        5,
        9,
        2,
        0,
    )
    assert (prefetch.most("a"), prefetch.most("b")) == (9, 2)
    assert sorted(prefetch.all()) == [("a", "f", 5), ("a", "g", 9), ("b", "f", 2)]
    prefetch.set_allowance("a", "g", 0)
    prefetch.set_allowance("a", "f", 3)
    assert (prefetch.rows("a", "f"), prefetch.rows("a", "g"), prefetch.most("a")) == (3, 0, 3)
    prefetch.set_allowance("a", "f", 0)
    assert prefetch.most("a") == 0
