"""The entries about tasks that cannot start, workers, models and pauses."""

from types import SimpleNamespace

import pytest

from tests.unit.scheduler.service.attention.lists import overview
from wsaios.kernel.ids import encode
from wsaios.scheduler.service.attention import work
from wsaios.scheduler.service.attention.order_cycles import KeyWait


@pytest.mark.parametrize("handlers, flag", [({"no lane": "a b"}, " --handler 'a b'"), ({}, "")])
def test_tasks_that_cannot_start_are_listed_by_their_handler_if_that_is_known(handlers, flag):
    (item,) = work.blocked_work(overview(lacking=["no lane"]), handlers)
    assert f"`wsaios task list --state ready{flag}`" in item.remedy


def test_overdue_calls_are_wrong_only_if_they_block_others():
    calls = {"slow": ["task_1"], "stuck": ["task_2", "task_3"]}
    slow, stuck = work.blocked_work(overview(overdue=calls, blocking=["stuck"]), {})
    assert (slow.severity, slow.what.endswith("(first: task_1)")) == ("hint", True)
    assert (stuck.severity, stuck.what.endswith("so other tasks cannot start")) == ("wrong", True)


@pytest.mark.parametrize("is_awaited, severity", [(True, "wrong"), (False, "hint")])
def test_a_cycle_of_order_keys_is_wrong_only_if_every_task_is_awaited(is_awaited, severity):
    item = work.order_cycle([KeyWait(1, 2, "b", is_awaited=True), KeyWait(3, 4, "a", is_awaited)])
    assert (item.severity, item.work) == (severity, [encode(task) for task in (1, 2, 3, 4)])
    assert f"{encode(1)} holds 'a' and has started {encode(2)}, which waits for 'b'" in item.what


def test_failing_models_and_missing_workers_are_listed_but_healthy_workers_are_not():
    failing = overview(failing_models={"model/a": "401"}, endpoints_down={"b": ["url"]}, awaiting_workers=["gpu"])
    items = work.failing_servers(failing, [SimpleNamespace(failing=[])])
    expected = [("failing_model", "model/a"), ("endpoint_down", "model/b"), ("no_worker", "")]
    assert [(item.kind, item.subject) for item in items] == expected


@pytest.mark.parametrize(
    "key, command",
    [
        ("all:*", "task resume all"),
        ("lane:a b", "task resume 'lane:a b'"),
        ("batch:7", f"batch resume {encode(7, 'batch')}"),
    ],
)
def test_a_paused_scope_has_its_own_command(key, command):
    (item,) = work.paused_work(overview(), [key])
    assert f"`wsaios {command}`" in item.remedy


def test_paused_tasks_and_runs_are_counted():
    items = work.paused_work(overview(live={"paused": 1}, runs={"paused": 2}), [])
    assert [item.what for item in items] == ["1 task is paused", "2 runs are paused"]
