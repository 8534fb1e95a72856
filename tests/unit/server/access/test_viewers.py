"""Which results a viewer may read, by the work that is above them."""

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from tests.unit.server.access.guards import Guarded
from wsaios.kernel.errors import Forbidden, UnknownRun
from wsaios.kernel.ids import encode
from wsaios.kernel.reports.views import Status
from wsaios.kernel.tasks.live_text import TextCursor, TextPage
from wsaios.scheduler.requests import OverviewOf, ResultOf
from wsaios.server.access.viewers import Inputless

TASK = encode(1)
PARENT = encode(2)
BATCH = encode(3, "batch")
RUN = encode(4, "run")
STEP_OF_RUN = encode(4)


def caller_with(parents, batch, chat=None):
    async def status(kind, number):
        work = encode(number, kind)
        if work not in parents:
            raise UnknownRun(work)
        return SimpleNamespace(parent=parents[work], batch=batch if work == TASK else None, chat=chat)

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


async def test_the_reply_of_a_chats_turn_is_hidden():
    inputless = Inputless(caller_with({TASK: None}, None, chat="support"), ResultOf(1))
    with pytest.raises(Forbidden, match="needs the role submitter"):
        await inputless.task_result(b"42")


async def test_a_goal_is_shown_without_its_strategies():
    goal = {"options": {"strategies": [{"params": {"customer": "Ann"}}], "priority": 1}, "best": None}
    assert await Inputless(None, None).goals([goal]) == [{"options": {"priority": 1}, "best": None}]


async def test_missing_and_empty_pages_of_text_need_no_look_up():
    pages = [None, TextPage(TextCursor(1))]
    assert await Inputless(None, None).texts(pages) == pages


async def test_a_viewer_gets_an_answer_that_needs_no_filter():
    server = Guarded()
    assert await server.guard("viewer").ask(OverviewOf()) is server.overview
