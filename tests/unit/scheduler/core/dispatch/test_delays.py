"""Rates, where a call begins later than it was handed out."""

import pytest

from tests.unit.scheduler.core.dispatch.limit_rig import after, end, rig, task, tell, why
from wsaios.kernel.ports.engine import Verdict
from wsaios.kernel.ports.events import SetLimits
from wsaios.kernel.tasks.limit import Limit, Rate

pytestmark = pytest.mark.parametrize("rate", [Rate(1, 1.0), Rate(1, 1.0, burst=1)])


@pytest.mark.parametrize("meanwhile", ["nothing", "told again", "rebuilt", "changed"])
def test_a_call_that_waits_for_its_worker_is_counted_from_when_it_begins(rate: Rate, meanwhile: str) -> None:
    made = rig(Limit("handler:echo", rates={"requests": rate}))
    _, second, _ = made.submit(*[task()] * 3)
    assert made.works[0].metered
    tell(made)
    if meanwhile == "told again":
        tell(made)
    elif meanwhile == "rebuilt":
        made.rebuild()
    elif meanwhile == "changed":
        made.step(SetLimits(None, [Limit("handler:echo", {"tasks": 9}, {"requests": rate})]))
    assert after(made, 30) == 1
    assert made.step().wake_us is None
    assert "1 held for calls that wait for a worker process" in why(made, second)
    tell(made, over=True)
    assert [after(made, 0.9), after(made, 0.2)] == [1, 2]


def test_one_that_ends_before_it_began_has_taken_nothing(rate: Rate) -> None:
    made = rig(Limit("handler:echo", rates={"requests": rate}))
    made.submit(*[task()] * 3)
    tell(made)
    after(made, 30)
    end(made, verdict=Verdict.FAILED)
    assert [len(made.works), after(made, 0.9)] == [1, 1]
