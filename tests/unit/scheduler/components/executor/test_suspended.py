"""Calls that stopped at a checkpoint against a plain list: the best one of those that may go on."""

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from wsaios.scheduler.components.executor.suspended import SuspendedCalls
from wsaios.scheduler.components.executor.values import Ref, SuspendedCall

LANES = ("default", "other")
TENANTS = ("", "a", "b")
HAD = {"": 0.0, "a": 5.0, "b": 2.0}


class SuspendedCallsMachine(RuleBasedStateMachine):
    """Calls by number: lane, class, tenant and place."""

    def __init__(self) -> None:
        super().__init__()
        self.suspended = SuspendedCalls()
        self.inside: dict[Ref, tuple[str, int, str, SuspendedCall]] = {}

    @rule(
        number=st.integers(1, 6),
        lane=st.sampled_from(LANES),
        priority_class=st.integers(0, 2),
        tenant=st.sampled_from(TENANTS),
        key=st.integers(0, 5),
    )
    def a_call_stops_or_gets_another_place(
        self, number: int, lane: str, priority_class: int, tenant: str, key: int
    ) -> None:
        ref = number, 1
        known = self.inside.get(ref)
        # A call keeps its lane and its class; whether tenants share may change.
        lane, priority_class = (lane, priority_class) if known is None else known[:2]
        rest = SuspendedCall(key, number, ref)
        self.suspended.add(lane, priority_class, tenant, rest)
        self.inside[ref] = lane, priority_class, tenant, rest

    @rule(number=st.integers(1, 6))
    def a_call_goes_on(self, number: int) -> None:
        ref = number, 1
        assert self.suspended.leave(ref) is (self.inside.pop(ref, None) is not None)

    @rule(lane=st.sampled_from(LANES), least=st.integers(0, 3), shares=st.booleans())
    def the_best_is_asked_for(self, lane: str, least: int, shares: bool) -> None:
        # Tenants take turns within a class; between the classes the best place decides.
        firsts = []
        for each in range(least, 3):
            may = [
                (HAD[tenant] if shares else 0.0, rest)
                for where, priority_class, tenant, rest in self.inside.values()
                if where == lane and priority_class == each
            ]
            firsts += [min(may)[1]] if may else []
        expected = min(firsts, default=None)
        had = HAD.__getitem__ if shares else None
        assert self.suspended.best(lane, lambda priority_class: int(priority_class >= least), had) == expected

    @invariant()
    def everybody_is_known(self) -> None:
        assert sorted(self.suspended.refs()) == sorted(self.inside)
        assert len(self.suspended) == len(self.inside)
        assert all(ref in self.suspended for ref in self.inside)
        assert {lane for lane, *_ in self.inside.values()} <= set(self.suspended.lanes())


TestSuspendedCalls = SuspendedCallsMachine.TestCase


def test_a_lane_without_suspended_calls_has_none_to_resume() -> None:
    assert SuspendedCalls().best("default") is None
    assert SuspendedCalls().lanes() == []
