"""The decisions of a comparison hold however often it looks at the result."""

import pytest

from benchmarks.compare import call_ratio, recommending_share, simulate, wrong_share
from wsaios.sdk.compare.decision import Decision, Pair, round_ends


def decided(costs, *wrong_rows, rows):
    decision = Decision(len(costs), 0.03, 0.95)
    decision.add_round([[row not in wrong for row in range(rows)] for wrong in wrong_rows], costs)
    return decision


def test_more_rows_keep_the_earlier_rounds():
    assert list(round_ends(20)) == [20]
    assert list(round_ends(2000))[:3] == list(round_ends(170))[:-1] == [50, 100, 150]


def test_few_rows_name_a_leader_and_what_they_support():
    decision = decided([1, 2], range(6), range(4, 8), rows=100)
    assert (decision.recommended, decision.leader) == (None, 1)
    assert 0.03 < decision.supported_tolerance(1) < 0.15
    times = 1 + -(-decision.rows_needed(1) // 100)
    assert decided([1, 2], range(6 * times), range(4 * times, 8 * times), rows=100 * times).recommended == 1


def test_the_cheapest_of_equal_candidates_is_recommended():
    decision = decided([3, 1, 2], (), (), (), rows=400)
    assert (decision.recommended, decision.is_final) == (1, True)


def test_a_cheaper_candidate_stays_until_it_is_beyond_the_tolerance():
    slightly_worse = decided([1, 2], range(15), (), rows=500)
    assert (slightly_worse.remaining, slightly_worse.recommended, slightly_worse.is_final) == ([0, 1], 1, False)
    assert decided([2, 1], range(15), (), rows=500).remaining == [1]
    assert decided([1, 2], range(60), (), rows=500).remaining == [1]


def test_a_false_claim_passes_at_any_of_300_looks_no_more_often_than_allowed():
    """The probabilities are exact: two equal candidates differ on every row, and one is claimed to be better."""
    running, passed = {0: 1.0}, 0.0
    for rows in range(1, 301):
        running = {wins: (running.get(wins, 0) + running.get(wins - 1, 0)) / 2 for wins in range(max(running) + 2)}
        if Pair(rows - (most := max(running)), 0, most).shows(0, 0.95):
            passed += running.pop(most)
    assert 0.02 < passed <= 0.05


@pytest.mark.slow
def test_simulated_comparisons_meet_their_targets():
    assert wrong_share([simulate([0.819, 0.85], seed) for seed in range(100)]) <= 0.05
    assert recommending_share([simulate([0.85] * 2, seed) for seed in range(30)]) >= 0.7
    assert call_ratio([simulate([0.75] * 4 + [0.85] * 2, seed, easy=0.7) for seed in range(30)]) <= 0.7
