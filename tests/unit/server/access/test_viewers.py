"""Which results a viewer may read, by the work that is above them."""

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from wsaios.kernel.errors import Forbidden, UnknownRun
from wsaios.kernel.ids import encode
from wsaios.kernel.reports.views import Status
from wsaios.scheduler.requests import ResultOf
from wsaios.server.access.viewers import Inputless

TASK = encode(1)
PARENT = encode(2)
BATCH = encode(3, "batch")
RUN = encode(4, "run")
STEP_OF_RUN = encode(4)


def caller_with(parents, batch):
    async def status(kind, number):
        work = encode(number, kind)
        if work not in parents:
            raise UnknownRun(work)
        return SimpleNamespace(parent=parents[work], batch=batch if work == TASK else None, chat=None)

    return SimpleNamespace(status=status)


@pytest.mark.parametrize(
    "parents, batch, is_hidden",
    [
        pytest.param({TASK: None}, None, False, id="on_its_own"),
        pytest.param({TASK: "goal_1"}, None, False, id="of_a_goal"),
        pytest.param({TASK: PARENT, PARENT: None}, None, True, id="subtask"),
        pytest.param({TASK: None, BATCH: None}, BATCH, False, id="row"),
        pytest.param({TASK: None, BATCH: PARENT, PARENT: None}, BATCH, True, id="row_of_a_child_batch"),
        pytest.param({TASK: RUN, RUN: None}, None, False, id="step"),
        pytest.param({TASK: RUN, RUN: PARENT, PARENT: None}, None, True, id="step_of_a_tasks_run"),
        pytest.param({TASK: RUN, RUN: STEP_OF_RUN, STEP_OF_RUN: None}, None, False, id="step_of_a_child_workflow"),
        pytest.param({TASK: RUN}, None, True, id="step_of_a_pruned_run"),
    ],
)
async def test_the_result_and_the_thinking_of_work_below_a_task_are_hidden(parents, batch, is_hidden):
    inputless = Inputless(caller_with(parents, batch), ResultOf(1))
    status = Status(TASK, "succeeded", 1, None, "ask", "default", "acme", 0, batch, datetime.now(UTC), thinking="Hm")
    assert [task.thinking for task in await inputless.tasks([status])] == ["" if is_hidden else "Hm"]
    if is_hidden:
        with pytest.raises(Forbidden, match="needs the role submitter"):
            await inputless.task_result(b"42")
    else:
        assert await inputless.task_result(b"42") == b"42"
