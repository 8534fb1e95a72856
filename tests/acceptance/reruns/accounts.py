"""The test's own record of what was paid for, against which each purchase and the ledger's cost are checked."""

from collections import Counter


def _serves(question, had_limit, limit):
    """Return whether an answer that was asked under one token limit is certainly valid under another."""
    if had_limit == limit:
        return True
    return had_limit is not None and not question.is_cut_off(had_limit) and (limit is None or limit > had_limit)


class Accounts:
    """Knows which answers each batch must still have, and what the provider has billed, in millionths."""

    def __init__(self):
        self._held = {}
        self._bill = self._lost_cost = 0
        self._killed = []
        # For each kill: the questions of the killed run, and how many of its answers may still be bought again.
        self._losses = []

    def add_to_bill(self, purchases, *, killed=False):
        self._bill += sum(each.cost for each in purchases)
        if killed:
            self._killed += [each for each in purchases if each.online]

    def check_cost(self, recorded, in_flight):
        """Check that the ledger lacks only the cost of up to `in_flight` online calls of a run that was just killed."""
        missing, killed, self._killed = self._bill - self._lost_cost - recorded, self._killed, []
        sums = {(0, 0)}
        for purchase in killed:
            sums |= {(cost + purchase.cost, calls + 1) for cost, calls in sums if calls < in_flight}
        lost = [calls for cost, calls in sums if cost == missing]
        assert lost, f"the bill is {self._bill}, of which {self._lost_cost} was lost, but the ledger has {recorded}"
        self._lost_cost += missing
        self._losses.append([{each.question for each in killed}, max(lost)])

    def check_purchases(self, purchases, possible):
        """Check that only `possible` calls were bought, and none whose answer some batch has.

        Equal rows get an answer each, so `possible` counts the rows that may make each call.
        """
        for (question, limit), count in Counter((each.question, each.limit) for each in purchases).items():
            assert (question, limit) in possible, f"nobody asked for {question} with the limit {limit}"
            had = (
                answers
                for held in self._held.values()
                for (other, had_limit), answers in held.items()
                if other == question and _serves(question, had_limit, limit)
            )
            for _ in range(count - max(0, possible[question, limit] - max(had, default=0))):
                loss = next((each for each in self._losses if question in each[0] and each[1]), None)
                assert loss, f"{question} with the limit {limit} was bought twice"
                loss[1] -= 1

    def hold(self, batch, calls):
        """Record that a batch has so many answers to each (question, token limit)."""
        self._held[batch] = self._held.get(batch, Counter()) | calls

    def backed_up(self):
        """Return what a backup that is made now has, for `restore`."""
        return dict(self._held), self._bill - self._lost_cost

    def restore(self, backed_up):
        """Record that the ledger lacks all answers and costs that came after a backup."""
        held, recorded = backed_up
        self._held, self._lost_cost = dict(held), self._bill - recorded

    def forget(self, batch):
        self._held.pop(batch, None)
