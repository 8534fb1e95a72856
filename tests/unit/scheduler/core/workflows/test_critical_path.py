"""Steps of a run under ``critical_path``: the longest way to go is first, by how long steps have taken."""

from tests.unit.scheduler.rig import Rig
from wsaios import Workflow
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.kernel.policy import CriticalPath, Fcfs, Ordering
from wsaios.kernel.ports.events import Reorder, StartRun
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask
from wsaios.kernel.workflows.run import NewRun

HANDLERS = ("echo", "slow", "asks")
SPECS: tuple[LaneSpec | HandlerSpec, ...] = (LaneSpec("default", 1), *(HandlerSpec(n, "default") for n in HANDLERS))
DAYS_US = 3 * 86_400_000_000


def two_ways() -> WorkflowPlan:
    flow = Workflow("two-ways")
    flow.step("short", handler="echo")
    flow.step("long", handler="echo")
    flow.step("slow", handler="slow", depends_on="short")
    flow.step("quick", handler="echo", depends_on="long")
    flow.step("last", handler="echo", depends_on="quick")
    return flow.check()


def order(rig: Rig, plan: WorkflowPlan) -> list[str]:
    """The steps of a run in the order of their dispatch, each of which takes as long as its handler does."""
    run, found = rig.ask(lambda token: StartRun(token, NewRun(plan, "{}"))), []
    while rig.works:
        (work,) = rig.works
        (row,) = (row for row in rig.ledger.tables.steps.values() if row.task == work.attempts[0].task)
        assert row.run == run
        found.append(plan.steps[row.number].id)
        rig.now_us += {"slow": 500_000, "asks": DAYS_US}.get(work.handler, 2_000)
        rig.end()
    return found


def test_without_measurements_the_number_of_steps_counts_and_then_how_long_they_take() -> None:
    rig, plan = Rig(SPECS), two_ways()
    assert order(rig, plan)[0] == "short"
    rig = Rig(SPECS)
    rig.ask(lambda token: Reorder(token, Ordering(CriticalPath())))
    assert order(rig, plan) == ["long", "short", "quick", "slow", "last"]
    assert order(rig, plan) == ["short", "slow", "long", "quick", "last"]


def test_a_run_that_waited_for_days_continues_with_the_longest_way() -> None:
    rig, flow = Rig(SPECS), Workflow("approved")
    flow.step("approval", handler="asks")
    flow.step("short", handler="echo", depends_on="approval")
    flow.step("long", handler="slow", depends_on="approval")
    rig.ask(lambda token: Reorder(token, Ordering(CriticalPath())))
    order(rig, two_ways())
    assert order(rig, flow.check()) == ["approval", "long", "short"]


def test_steps_that_wait_get_their_place_when_the_policy_changes() -> None:
    rig, plan = Rig(SPECS), two_ways()
    rig.ask(lambda token: Reorder(token, Ordering(Fcfs())))
    rig.submit(NewTask("echo", b"{}"))
    rig.step(StartRun("run", NewRun(plan, "{}")))
    rig.ask(lambda token: Reorder(token, Ordering(CriticalPath())))
    rig.end()
    (work,) = rig.works
    (row,) = (row for row in rig.ledger.tables.steps.values() if row.task == work.attempts[0].task)
    assert plan.steps[row.number].id == "long"
