"""Decide from a random sample how many of the cheap model's most confident answers can be kept.

To *draw* a row is to add it to the sample, for which the expensive model must answer it too. The row *agrees* if both
models give the same answer, and is an *error* otherwise.

A candidate is a number of answers to keep. The candidates are tested in ascending order, and the first that fails ends
the search. Each test can therefore use the full confidence level, without a correction for multiple tests (BARGAIN,
arXiv 2509.02896). Each test is a sequential "test by betting", which is valid for sampling without replacement and for
any stopping rule (Waudby-Smith and Ramdas, arXiv 2010.09686).

With targets for recall, a candidate has one test for each bound, and must pass all. That needs no correction either:
the first candidate that breaks any bound is accepted only if the test of that bound errs.
"""

from collections.abc import Callable, Generator, Mapping, Sequence
from hashlib import blake2b
from itertools import islice, product
from math import ceil, floor, inf, log, sqrt
from typing import Final, NamedTuple

from wsaios.kernel.statistics.betting import MAX_RISK, log_gain, log_goal

_CANDIDATES: Final = 20
_MIN_DRAWS: Final = 30
"""A candidate's test draws this many rows before it estimates how many more it would need to pass."""
_PATIENCE: Final = 3
"""A candidate is abandoned if its test is likely to need more than this many new draws per additional row kept."""
_RECALL_PATIENCE: Final = 0.25
"""With a target for recall, a candidate may use one new draw per additional row, or this share of the rows not kept."""
_MIN_SAVING: Final = 0.05
"""The cascade continues only if the pilot predicts that it saves more than this share of the expensive model's cost."""


def sample_key(seed: int, row: int) -> int:
    """Return a row's place in the random order. It must never change, or a resumed batch would draw other rows."""
    return int.from_bytes(blake2b(b"%d/%d" % (seed, row), digest_size=7).digest())


def allowed_errors(rows: int, agreement: float) -> int:
    """Return how many of the final answers may differ from the expensive model's."""
    return floor(round((1 - agreement) * rows, 9))


def pilot_size(rows: int) -> int:
    """Return how many rows both models answer before the cheap one is asked for the others."""
    return min(50, max(10, rows // 10))


def pays_off(
    pilot: Sequence[bool | None], remaining: int, agreement: float, confidence: float, price_ratio: float
) -> bool:
    """Return whether the cheap model is likely to save more than it costs on the `remaining` rows.

    `pilot` has one entry per row of the pilot, highest score first: whether the two answers agreed, or None if the row
    has no cheap answer. `price_ratio` is the cheap model's cost divided by the expensive model's. The estimate allows
    one more error than `agreement` does, since the sample is small. Only answers that agree count as savings.
    """
    errors_left = ceil((1 - agreement) * len(pilot)) + 1
    agreeing = 0
    for agrees in pilot:
        if agrees is None:
            break
        if agrees:
            agreeing += 1
            continue
        errors_left -= 1
        if errors_left < 0:
            break
    kept_share = agreeing / max(1, len(pilot))
    # The draws that a test needs if all of them agree, beyond those that the pilot has made.
    sample_draws = -log(1 - confidence) * kept_share / (1 - agreement) - agreeing
    return kept_share * remaining - max(0.0, sample_draws) > (price_ratio + _MIN_SAVING) * remaining


class Bound(NamedTuple):
    """A limit on the total loss of the answers that are kept.

    Attributes:
        loss: Returns the loss of a drawn rank: 1 for an error, 0, or a credit of −`most_credit`.
        allowed: The highest total that keeps the promise.
        most_credit: The largest credit that one row can earn.
        step: The least amount by which a total can exceed that, if all losses are whole numbers.
    """

    loss: Callable[[int], float]
    allowed: float
    most_credit: float = 0.0
    step: int = 0


def count_to_keep(
    order: Sequence[int], agrees: Mapping[int, bool], errors: int, confidence: float, recalls: Sequence[Bound] = ()
) -> Generator[list[int], None, int]:
    """Return a number k such that, with this `confidence`, at most `errors` of the k most confident answers differ.

    Rows are identified by their rank, 0 for the most confident. This is a generator: it yields lists of ranks, and the
    caller must add those rows to `agrees` before it continues. Rows that are in `agrees` from the start are not asked
    for, but do not change the result.

    Args:
        order: all ranks, in the random order.
        agrees: by rank, whether the two models' answers are equal.
        errors: see `allowed_errors`.
        confidence: between 0 and 1.
        recalls: further bounds that those answers keep, all together with the same confidence.
    """
    bounds = [Bound(lambda rank: not agrees[rank], errors, step=1), *recalls]
    rows = len(order)
    # So few answers keep every bound even if all of them are wrong.
    kept = min(rows, *(floor(bound.allowed) for bound in bounds))
    draws_per_round = min(200, max(10, rows // 1000))
    drawn = set[int]()
    for candidate in _candidates(rows):
        if candidate <= kept:
            continue
        tests = [_Test(candidate, bound, confidence) for bound in bounds]
        draws = (rank for rank in order if rank < candidate)
        most_drawn = len(drawn) + _new_draws_allowed(candidate, kept, rows, has_recalls=bool(recalls))
        # The sample for a rare label is large, and the earlier candidates have paid for most of it. So with a target
        # for recall, a candidate is not given up before it has used as many draws as they have.
        fewest_used = len(drawn) if recalls else 0
        used = 0
        while tests := [test for test in tests if not test.passed]:
            ranks = list(islice(draws, draws_per_round))
            if not ranks:
                return kept
            draws_left = most_drawn - len(drawn)
            if used >= fewest_used and any(test.draws_needed() > draws_left for test in tests):
                return kept
            if missing := [rank for rank in ranks if rank not in agrees]:
                yield missing
            drawn.update(ranks)
            used += len(ranks)
            for test, rank in product(tests, ranks):
                test.add(rank)
        kept = candidate
    return kept


def _candidates(rows: int) -> list[int]:
    """Return the numbers of answers to test, evenly spaced and in ascending order."""
    return sorted({ceil(rows * step / _CANDIDATES) for step in range(1, _CANDIDATES + 1)})


def _new_draws_allowed(candidate: int, kept: int, rows: int, *, has_recalls: bool) -> int:
    """Return how many more expensive answers it is worth buying to keep `candidate` answers instead of `kept`."""
    gained = candidate - kept
    if has_recalls:
        return max(gained, _PATIENCE * _MIN_DRAWS, ceil(_RECALL_PATIENCE * (rows - kept)))
    return _PATIENCE * max(gained, _MIN_DRAWS)


class _Test:
    """A sequential test of the hypothesis that the total loss of `rows` rows exceeds a bound.

    It bets on each drawn row's value, which is 1 minus its loss; see `betting`. `passed` is set when the
    hypothesis is rejected.
    """

    def __init__(self, rows: int, bound: Bound, confidence: float) -> None:
        self._rows = rows
        self._bound = bound
        self._log_wealth_to_pass = log_goal(confidence)
        self._draws = self._agreed = 0
        self._log_wealth = self._credit = 0.0
        self.passed = False

    def add(self, rank: int) -> None:
        """Update the test with one drawn row.

        The stake depends only on earlier draws, as the test's validity requires.
        """
        if self.passed:
            return
        loss = self._bound.loss(rank)
        highest_mean = self._highest_mean()
        needed = self._agreement_needed()
        if 0 < needed < 1:
            # Use the Kelly stake for an optimistic estimate of the agreement, capped so that one disagreement cannot
            # take the wealth to zero.
            hoped_agreement = max(self._estimated_agreement(), (1 + needed) / 2)
            stake = min((hoped_agreement - needed) / (needed * (1 - needed)), MAX_RISK / highest_mean)
            self._log_wealth += log_gain(1 - loss, highest_mean, stake)
        self._draws += 1
        self._agreed += loss <= 0
        self._credit += max(0.0, -loss)
        # With so many agreements, the bound holds even if all undrawn rows are errors.
        is_certain = self._agreed + self._credit >= self._rows - self._bound.allowed
        self.passed = is_certain or self._log_wealth >= self._log_wealth_to_pass

    def draws_needed(self) -> float:
        """Estimate how many more draws the test needs to pass, if the agreement is at the upper end of its range."""
        if self._draws - self._agreed > self._bound.allowed + self._bound.most_credit * self._rows:
            return inf
        agreement_needed = self._agreement_needed()
        if self._draws < _MIN_DRAWS or agreement_needed <= 0:
            return 0.0
        mean = self._estimated_agreement()
        # Add one standard error, and stay below 1 for the logarithm.
        mean = min(mean + sqrt(mean * (1 - mean) / self._draws), 1 - 1e-9)
        if mean <= agreement_needed:
            return inf
        # The expected growth of the log wealth per draw is the Kullback-Leibler divergence.
        growth = mean * log(mean / agreement_needed) + (1 - mean) * log((1 - mean) / (1 - agreement_needed))
        return (self._log_wealth_to_pass - self._log_wealth) / max(growth, 1e-12)

    def _highest_mean(self) -> float:
        """Return the highest mean value that the undrawn rows can have under the hypothesis."""
        total = self._rows - self._bound.allowed - self._bound.step
        return (total - self._agreed - self._credit) / (self._rows - self._draws)

    def _agreement_needed(self) -> float:
        """Estimate the share of the undrawn rows that must agree to reach that mean, allowing for their credits."""
        highest_mean = self._highest_mean()
        return max(highest_mean - self._credit / max(1, self._draws), highest_mean / 2)

    def _estimated_agreement(self) -> float:
        """Return the share of the draws that agree, smoothed so that it is never 0 or 1."""
        return (self._agreed + 0.5) / (self._draws + 1)
