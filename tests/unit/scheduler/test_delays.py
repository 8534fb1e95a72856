"""Rates, where a call begins later than it was handed out."""

from tests.unit.scheduler.test_limits import rig, task
from wsaios.kernel.engine import Delayed
from wsaios.kernel.events import Reported
from wsaios.kernel.limit import Limit, Rate


def test_a_call_that_waits_for_its_worker_is_counted_from_when_it_begins() -> None:
    made = rig(Limit("handler:echo", rates={"requests": Rate(2, 1.0)}))
    made.submit(*[task()] * 6)
    assert [work.metered for work in made.works] == [True, True]
    late = [Delayed(work.attempts[0].task, work.attempts[0].fence) for work in made.works]
    begun = []
    for reports in (late, late, late[:1], [], []):
        made.now_us += 600_000
        made.step(Reported(None, [*reports]))
        begun.append(len(made.works))
    assert begun == [2, 2, 2, 3, 4]
