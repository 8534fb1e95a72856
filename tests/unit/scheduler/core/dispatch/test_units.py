"""What a limit counts of a call, unit by unit."""

from typing import Any

import pytest

from tests.unit.scheduler.core.dispatch.limit_rig import SPECS, end, rig, task, view
from wsaios.kernel.ports.engine import Returned, Verdict
from wsaios.kernel.ports.events import Act, Reported, Scope
from wsaios.kernel.tasks.limit import Learn, Limit, Rate
from wsaios.kernel.tasks.task import HandlerSpec


@pytest.mark.parametrize(
    "bounds, rows",
    [
        ({"running": {"tasks": 2}}, [8, 8]),
        ({"rates": {"requests": Rate(2)}}, [8, 8]),
        ({"learn": Learn(start=2)}, [8, 8]),
        ({"rates": {"tokens": Rate(130)}}, [8, 5]),
    ],
)
def test_a_micro_batch_is_one_call_and_is_cut_only_by_what_rows_cost(bounds: dict[str, Any], rows: list[int]) -> None:
    made = rig(Limit("handler:rows", **bounds))
    made.submit(*[task("rows", costs={"tokens": 10})] * 40)
    assert [len(work.attempts) for work in made.works] == rows


def test_a_micro_batch_that_succeeds_teaches_as_much_as_one_call() -> None:
    made = rig(Limit("handler:rows", learn=Learn(start=2)))
    made.submit(*[task("rows")] * 80)
    allowed = []
    for _ in range(2):
        end(made)
        allowed.append(view(made, "handler:rows").allowed)
    assert allowed == [2, 3]


def test_a_limit_for_every_handler_holds_beside_what_one_says_of_other_units() -> None:
    own = HandlerSpec("echo", "default", limit=Limit("handler:echo", rates={"requests": Rate(100)}))
    made = rig(Limit("handler:*", {"tasks": 2}), specs=(SPECS[0], own))
    made.submit(*[task()] * 9)
    assert len(made.works) == 2


def test_a_resource_that_nothing_limits_is_reported_once() -> None:
    made = rig(Limit("lane:default", {"gpu": 4}))
    for unit in ("gpu", "gpus", "gpus"):
        made.submit(task(resources={unit: 1}))
    assert [fields for _, fields in made.warnings] == [{"handler": "echo", "unit": "gpus", "limited": ["gpu"]}]


def test_what_never_began_has_taken_nothing_of_a_rate_after_a_restart() -> None:
    made = rig(Limit("handler:echo", rates={"requests": Rate(1, 3600)}))
    made.submit(task())
    (attempt,) = made.works[0].attempts
    made.step(Act(None, "pause", Scope("all")), Reported(None, [Returned(attempt.task, attempt.fence)]))
    made.restart()
    assert view(made, "handler:echo").used == {"requests": 0}


def test_rows_that_cost_differently_share_a_call_and_pay_what_they_named() -> None:
    made = rig(Limit("handler:rows", rates={"tokens": Rate(1200)}))
    made.submit(*(task("rows", costs={"tokens": 100 + row}) for row in range(40)))
    assert [len(work.attempts) for work in made.works] == [8, 2, 1]
    assert view(made, "handler:rows").used == {"tokens": sum(range(100, 111))}


def test_a_service_that_is_down_is_given_time_and_gets_whole_micro_batches_afterwards() -> None:
    made, sizes = rig(Limit("handler:rows", rates={"requests": Rate(1000)})), []
    made.submit(*[task("rows")] * 8)
    for verdict in (*[Verdict.FAILED_TOGETHER] * 4, Verdict.FAILED):
        made.end(verdict)
        assert made.works == []
        made.now_us += 8_000_000
        made.step()
        sizes.append({len(work.attempts) for work in made.works})
    assert sizes == [{8}, {4}, {2}, {1}, {8}]
