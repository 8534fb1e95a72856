from collections import Counter

from wsaios.batches.trial.order import random_order


def test_the_order_never_changes():
    assert random_order(1000, 5) == [569, 914, 502, 850, 623]


def test_a_larger_sample_contains_a_smaller_one():
    assert random_order(1000, 200)[:20] == random_order(1000, 20)
    assert sorted(random_order(30, 200)) == list(range(1, 31))


def test_appended_rows_do_not_reorder_the_others():
    assert [number for number in random_order(300, 300) if number <= 200] == random_order(200, 200)


def test_preferred_rows_come_first_in_the_same_order():
    preferred, plain = set(range(1, 100, 3)), random_order(100, 100)
    assert random_order(100, 100, preferred) == sorted(plain, key=lambda number: number not in preferred)


def test_a_sample_is_spread_over_the_file():
    tenths = Counter((number - 1) // 1000 for number in random_order(10_000, 1000))
    assert all(70 <= tenths[each] <= 130 for each in range(10))
