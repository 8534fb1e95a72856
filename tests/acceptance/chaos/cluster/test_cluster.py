"""One pass of the cluster's faults, and proof that its checks can fail."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.acceptance.chaos.cluster import __main__ as command
from tests.acceptance.chaos.cluster import network
from tests.acceptance.chaos.cluster.faults import FAULTS
from tests.acceptance.chaos.cluster.verdict import Evidence, violations
from tests.acceptance.chaos.ledgers import End
from tests.selection import runs_all
from tests.servers.postgres import lacking
from wsaios.kernel.states import State


@pytest.fixture
def run():
    if reason := command.missing():
        lacking(reason)

    def run_or_skip(*arguments):
        try:
            return command.run(*arguments)
        except network.NoNamespaces as error:
            lacking(str(error))

    yield run_or_skip
    assert not list(Path("/run/netns").glob(f"wsaios-{os.getpid()}-*"))


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_no_fault_loses_a_task_or_commits_a_result_twice(run, capfd):
    of_workers = {"kill_worker", "break_worker", "late_worker"}
    sample = of_workers | {"kill_leader", "fail_over_broker", "partition_leader", "lose_etcd_quorum"}
    names = [name for name in FAULTS if name in sample or runs_all()]
    status, output = run(names), capfd.readouterr()
    assert status == 0, output
    assert [line.split()[:2] for line in output.out.splitlines()] == [[name, "ok"] for name in names]


@pytest.mark.parametrize("ci, status", [("", 0), ("true", 2)])
def test_without_the_right_to_make_namespaces_the_command_says_so(monkeypatch, capsys, ci, status):
    def refuse(*arguments, **_):
        raise subprocess.CalledProcessError(1, arguments, stderr="Operation not permitted\n")

    monkeypatch.setattr(network, "_run", refuse)
    monkeypatch.setattr(command, "missing", lambda: None)
    monkeypatch.setenv("CI", ci)
    assert command.main([]) == status
    assert "NOT tested: cannot make network namespaces (Operation not permitted)" in capsys.readouterr().err


def call(host, name, **more):
    return {"n": 3, "host": host, "call": name} | more


def evidence(result=None, **changes):
    """Task 3 was moved from a lost worker to a healthy one."""
    result = result or call("healthy", "second", square=9)
    correct = {
        "results": {3: result},
        "ends": [End(3, State.SUCCEEDED, 0, result)],
        "histories": {3: ["ready", "running", "ready", "running", "succeeded"]},
        "calls": [call("lost", "first"), call("healthy", "second")],
        "held": {3},
        "lost_hosts": {"lost"},
    }
    return Evidence(**correct | changes)


def test_a_task_may_run_again_after_its_worker_is_lost():
    assert violations(evidence()) == []


@pytest.mark.parametrize(
    "seen, message",
    [
        (evidence(ends=[]), "were acknowledged but have no result"),
        (evidence(ends=[End(3, State.FAILED, 0, None)]), "were acknowledged but have no result"),
        (evidence(call("healthy", "second", square=8)), "have a wrong result"),
        (evidence(ends=evidence().ends * 2), "have two outcomes"),
        (evidence(histories={3: ["succeeded", "succeeded"]}), "have not succeeded exactly once"),
        (evidence(results={3: call("lost", "first", square=9)}), "have another result than the client received"),
        (evidence(call("lost", "first", square=9)), "have the result of a replaced call"),
        (evidence(lost_hosts=set()), "ran again although their worker was healthy"),
    ],
)
def test_each_rule_can_fail(seen, message):
    assert violations(seen) == [f"1 tasks {message}, such as n=3"]
