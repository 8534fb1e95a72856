"""The core takes a step's start from its call."""

import pytest

from tests.unit.scheduler.core.waiting_function import Function
from wsaios.kernel.functions.durable import STEPS, StepRecord, StepWait, encode_step, step_key
from wsaios.kernel.ports.durable_events import ReadSteps, WatchStep, WriteStep
from wsaios.kernel.ports.ledger import ById
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import NewTask


@pytest.fixture
def function():
    return Function()


def stored_step(function):
    function.step(ReadSteps("read", function.task, function.fence, ""))
    [step] = function.replies["read"].steps
    return step


def test_a_dated_step_is_answered_with_its_end(function):
    step = StepRecord("pay", "step", "succeeded", started_us=5)
    function.step(WriteStep("pay", function.task, function.fence, step))
    step = stored_step(function)
    assert (step.started_us, step.ended_us) == (5, function.replies["pay"])


@pytest.mark.parametrize("kind", ["call", "sleep"])
@pytest.mark.parametrize("started_us", [None, 1 << 62])
def test_a_wait_that_is_undated_or_ahead_starts_when_it_arrives(function, kind, started_us):
    before_us = function.now_us
    wait = StepWait("ask", kind, "echo", seconds=0, started_us=started_us)
    function.step(WatchStep("ask", function.task, function.fence, wait, NewTask("echo", b"{}")))
    after_us = function.now_us
    if kind == "call":
        function.end()
    assert before_us <= function.replies["ask"].started_us <= after_us


def test_an_undo_before_all_stored_steps_starts_with_its_task(function):
    [task] = function.read(ById((function.task,))).tasks
    undo = StepWait("refund", "undo", "echo", polls=True, started_us=1)
    function.step(WatchStep("refund", function.task, function.fence, undo, NewTask("echo", b"{}")))
    assert function.replies["refund"].started_us == task.body.accepted_us


def test_a_wait_of_an_earlier_release_reports_its_timeout(function):
    step = StepRecord("paid", "wait_for", started_us=function.now_us - 5_000_000, wake_us=function.now_us)
    function.core.take((), function.now_us)
    function.core.table.commit.records.append(
        RecordChange(STEPS, step_key(function.task, 0, "paid"), encode_step(step))
    )
    function.step()
    function.wait("paid", seconds=9)
    assert function.replies["paid"].error.message == "no event 'paid' within 5 s"
