"""Start a durable function on a rig, stop it, and find its clean-up tasks."""

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.functions.durable import StepRecord
from wsaios.kernel.ports.durable_events import WriteStep
from wsaios.kernel.ports.events import Act, Scope
from wsaios.kernel.tasks.task import NewTask


def after_a_step(**options):
    rig = Rig()
    rig.submit(NewTask("echo", b"{}", **options))
    [attempt] = rig.works.pop().attempts
    rig.step(WriteStep(None, attempt.task, attempt.fence, StepRecord("hold", "step", "succeeded"), 0))
    return rig, attempt.task, attempt.fence


def act(rig, task, *verbs):
    for verb in verbs:
        rig.step(Act(None, verb, Scope("task", task)))


def clean_ups(rig):
    return [attempt for work in rig.works for attempt in work.attempts if attempt.cleans]
