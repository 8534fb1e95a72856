"""A replayed child runs with its first arguments, so its step keeps their digests."""

import pytest

from tests.unit.scheduler.core.cancelled_functions import act, after_a_step, end_call, started
from wsaios.kernel.functions.durable import StepRecord, StepWait
from wsaios.kernel.ports.durable_events import WatchStep, WriteStep
from wsaios.kernel.ports.engine import Verdict
from wsaios.kernel.tasks.task import Failure, NewTask, Options

FAILED = {"verdict": Verdict.GIVEN_UP, "failure": Failure("OSError", "the carrier is down")}


def call_child(rig, parent, arguments, fingerprint):
    wait = StepWait("ship", "call", "echo", arguments=arguments, fingerprint=fingerprint)
    rig.step(WatchStep("ship", *parent, wait, NewTask("echo", b"{}", options=Options(max_attempts=1))))
    return started(rig)


@pytest.mark.parametrize(
    "first, stored",
    [(("old", "old print"), ("old", "old print")), (("old", ""), ("new", "new print"))],
    ids=["with a fingerprint", "without one"],
)
def test_the_step_of_a_replayed_child_has_its_first_digests_if_they_are_complete(first, stored):
    rig, *parent = after_a_step()
    child = call_child(rig, parent, *first)
    rig.step(WriteStep(None, *child, StepRecord("pack", "step", "succeeded")))
    end_call(rig, *child, **FAILED)
    end_call(rig, *parent, "ship", **FAILED)
    act(rig, parent[0], "replay")

    replayed = call_child(rig, started(rig), "new", "new print")
    end_call(rig, *replayed, verdict=Verdict.SUCCEEDED, result=b"1")

    step = rig.replies["ship"]
    assert (step.child, step.state) == (child[0], "succeeded")
    assert (step.arguments, step.fingerprint) == stored
