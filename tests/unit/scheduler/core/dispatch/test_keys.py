"""Tasks under one concurrency key that let different numbers run beside them."""

from collections import Counter

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Act, OpenBatch, Reported, RestrictToWork, Scope, SealBatch, StageRows
from wsaios.kernel.tasks.limit import amounts
from wsaios.kernel.tasks.task import Batch, Effective, HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.components.executor.limits.limiter import Limiter


def beside(limit: int, priority: int = 0) -> NewTask:
    """It starts while fewer than `limit` run."""
    return NewTask("echo", b"{}", concurrency_key="lock", priority=priority, options=Options(concurrency_limit=limit))


@pytest.mark.parametrize("case", ["the one before it is cancelled", "it is better"])
def test_a_task_that_fits_beside_running_ones_waits_for_no_other(case: str) -> None:
    rig = Rig()
    rig.submit(beside(2))
    (patient,) = rig.submit(beside(1))
    rig.submit(beside(2, priority=5 if case == "it is better" else 0))
    if case != "it is better":
        assert len(rig.works) == 1
        rig.step(Act(None, "cancel", Scope("task", patient)))
    assert len(rig.works) == 2


def test_a_task_starts_when_the_one_ahead_of_it_can_no_longer_start() -> None:
    rig = Rig()
    rig.submit(beside(2))
    rig.submit(beside(1, priority=5))
    batch = rig.ask(lambda token: OpenBatch(token, Batch(0, 0, "echo", "default", 0)))
    rig.ask(lambda token: StageRows(token, batch, beside(2), [b"{}"]))
    rig.ask(lambda token: SealBatch(token, batch))
    assert len(rig.works) == 1
    rig.step(RestrictToWork(frozenset({batch})))
    assert len(rig.works) == 2


def test_under_one_key_the_best_of_all_lanes_is_next() -> None:
    rig = Rig(
        [LaneSpec("default", 4), LaneSpec("side", 4), HandlerSpec("echo", "default"), HandlerSpec("mail", "side")]
    )
    worst = NewTask("echo", b"{}", priority=-100, concurrency_key="lock")
    rig.submit(worst)
    rig.submit(worst, NewTask("mail", b"{}", priority=100, concurrency_key="lock"))
    rig.end()
    assert [work.handler for work in rig.works] == ["mail"]


def test_a_task_that_preempted_a_process_keeps_its_position_under_a_key() -> None:
    rig = Rig([
        LaneSpec("default", 1, "process"),
        LaneSpec("side", 1),
        HandlerSpec("long", "default", preemptible=True),
        HandlerSpec("echo", "default"),
        HandlerSpec("mail", "side"),
    ])  # fmt: skip
    rig.submit(NewTask("long", b"{}", priority=-60))
    rig.submit(NewTask("echo", b"{}", priority=80, concurrency_key="lock"))
    (long,) = rig.cancels
    rig.submit(NewTask("mail", b"{}", priority=-100, concurrency_key="lock"))
    rig.step(Reported(None, [Ended(*long, Verdict.CANCELLED)]))
    assert [work.handler for work in rig.works] == ["long", "echo"]


def test_a_task_waiting_for_a_key_is_not_compared_with_every_other_waiter(monkeypatch: pytest.MonkeyPatch) -> None:
    looks, never = Counter[int](), Limiter.oversized_unit

    def counted(self: Limiter, options: Effective) -> str | None:
        looks[many] += 1
        return never(self, options)

    for many in (50, 200):
        rig = Rig([LaneSpec("default", 100, resources={"gpu": 4.0}), HandlerSpec("embed", "default")])
        for number in range(many):
            options = Options(resources=amounts({"gpu": 1 + number % 3}))
            rig.submit(NewTask("embed", b"{}", tenant=f"{number}", concurrency_key="model", options=options))
        with monkeypatch.context() as patched:
            patched.setattr(Limiter, "oversized_unit", counted)
            rig.end()
    # In proportion it is four times as many, and sixteen times with each beside all others.
    assert looks[200] < 6 * looks[50]
