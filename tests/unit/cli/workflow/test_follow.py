"""Which steps of a long run are drawn while it goes on."""

import pytest

from wsaios.cli.workflow.follow import _visible_steps
from wsaios.kernel.reports.views import StepView


@pytest.mark.parametrize("state, shown", [("running", "s30"), ("retrying", "s30"), ("succeeded", "s0")])
def test_a_step_that_waits_for_an_event_hides_none_that_is_at_work(state: str, shown: str) -> None:
    states = ["waiting", *["succeeded"] * 29, state, *["pending"] * 20]
    steps = [StepView(f"s{number}", each, "work", ()) for number, each in enumerate(states)]
    assert shown in [step.id for step in _visible_steps(steps, 8)]
