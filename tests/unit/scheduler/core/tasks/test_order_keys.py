"""A replay under an order key, while the task's dependents have yet to hear of its failure."""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ports.engine import Verdict
from wsaios.kernel.ports.events import Act, Scope
from wsaios.kernel.states import State
from wsaios.kernel.task import NewTask


@pytest.mark.parametrize("by_client", [False, True])
@pytest.mark.parametrize("kind", ["task", "all"])
def test_a_replayed_task_does_not_wait_behind_its_own_dependent(kind, by_client, monkeypatch):
    monkeypatch.setattr("wsaios.scheduler.core.tasks.dependencies._CHUNK", 1)
    rig = Rig()
    (parent,) = rig.submit(NewTask("echo", b"{}", order_key="chat"))
    dependents = rig.submit(*(NewTask("echo", b"{}", order_key="chat", depends_on=(parent,)) for _ in range(5)))
    rig.land(rig.launch(rig.ended(Verdict.GIVEN_UP)))
    if by_client:
        rig.visit()
    rig.land(rig.launch(Act(None, "replay", Scope(kind, parent if kind == "task" else 0))))
    while rig.told:
        rig.land(rig.launch())
    tables = rig.ledger.tables
    assert {tables.outcomes[task].state for task in dependents} == {State.CANCELLED}
    assert tables.live[parent].state in {State.READY, State.RUNNING}
