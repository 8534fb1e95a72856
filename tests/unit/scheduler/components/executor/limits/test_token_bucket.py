"""The token bucket, beside the bound that defines it."""

from hypothesis import given
from hypothesis import strategies as st

from wsaios.scheduler.components.executor.limits.token_bucket import TokenBucket

NOW_US = 1_700_000_000_000_000
SIZES = st.tuples(st.integers(1, 50), st.integers(1, 50), st.integers(1000, 9000))
STEPS = st.lists(st.tuples(st.integers(0, 3000), st.integers(1, 30), st.sampled_from(["", "back", "restart"])))


@given(SIZES, STEPS)
def test_no_stretch_of_time_has_more_than_the_burst_and_what_was_gained_in_it(
    sizes: tuple[int, int, int], steps: list[tuple[int, int, str]]
) -> None:
    bucket, now_us, taken = TokenBucket(*sizes), NOW_US, list[tuple[int, int]]()
    for pause_us, cost, event in steps:
        now_us += pause_us
        if event == "restart":
            bucket = TokenBucket(*sizes, bucket.used())
        elif event == "back" and taken:
            amount, at_us = taken[place := cost % len(taken)]
            bucket.give_back(min(amount, cost), at_us)
            taken[place] = amount - min(amount, cost), at_us
        if bucket.room(now_us) >= cost:
            taken.append((cost, bucket.take(cost, now_us)))
        total = 0
        for amount, at_us in reversed(taken):
            total += amount
            assert (total - bucket.limit) * bucket.per_us <= (now_us - at_us) * bucket.amount


@given(SIZES, STEPS)
def test_there_is_room_at_the_time_that_it_names_and_no_sooner(
    sizes: tuple[int, int, int], steps: list[tuple[int, int, str]]
) -> None:
    bucket, now_us = TokenBucket(*sizes), NOW_US
    for pause_us, cost, _ in steps:
        when_us = bucket.when_us(cost, now_us)
        assert (when_us is None) == (cost > bucket.limit)
        if when_us is not None:
            assert bucket.room(when_us) >= cost
            assert when_us == now_us or bucket.room(when_us - 1) < cost
        bucket.take(cost, now_us)
        now_us += pause_us


@given(SIZES, STEPS)
def test_what_is_given_back_is_as_if_it_had_never_been_taken(
    sizes: tuple[int, int, int], steps: list[tuple[int, int, str]]
) -> None:
    bucket, without, now_us, back = TokenBucket(*sizes), TokenBucket(*sizes), NOW_US, list[tuple[int, int]]()
    for pause_us, cost, event in steps:
        now_us += pause_us
        at_us = bucket.take(cost, now_us)
        if event:
            back.insert(cost % (len(back) + 1), (cost, at_us))
        else:
            without.take(cost, now_us)
    for each in back:
        bucket.give_back(*each)
    assert bucket.room(now_us) == without.room(now_us)
