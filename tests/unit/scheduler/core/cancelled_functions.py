"""Start a durable function on a rig, stop it, and read what is recorded about it."""

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.functions.clean_ups import UNFINISHED, decode_unfinished
from wsaios.kernel.functions.durable import StepRecord, StepWait, end_of
from wsaios.kernel.ports.durable_events import ReadSteps, Suspend, WatchStep, WriteStep
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Act, Reported, Scope
from wsaios.kernel.ports.ledger import RecordsBetween
from wsaios.kernel.tasks.task import NewTask


def after_a_step(rig=None, **options):
    rig = rig or Rig()
    rig.submit(NewTask("echo", b"{}", **options))
    task, fence = started(rig)
    rig.step(WriteStep(None, task, fence, StepRecord("hold", "step", "succeeded"), 0))
    return rig, task, fence


def started(rig):
    """Let the latest call read its steps, and return its task and fence."""
    [attempt] = rig.works.pop().attempts
    rig.step(ReadSteps(None, attempt.task, attempt.fence, ""))
    return attempt.task, attempt.fence


def suspend(rig, task, fence, kind="wait_for", *, reports_clean_up=True, seconds=60):
    child = NewTask("absent", b"{}") if kind == "call" else None
    rig.step(WatchStep("wait", task, fence, StepWait("paid", kind, "paid", seconds), child))
    rig.step(Suspend(None, task, fence, ["paid"], (), reports_clean_up, "" if child else "paid"))


def act(rig, task, *verbs):
    for verb in verbs:
        rig.step(Act(None, verb, Scope("task", task)))


def end_call(rig, task, fence, *entries, verdict=Verdict.CANCELLED, **fields):
    rig.step(Reported(None, [Ended(task, fence, verdict, failed_steps=entries, **fields)]))


def records(rig, collection=UNFINISHED):
    found = []
    query = RecordsBetween(collection, "", end_of(""), 100, descending=False, now_us=rig.now_us)
    rig.core.take((), rig.now_us)
    rig.core.table.ask(query, lambda answer: found.extend(answer.records))
    rig.step()
    return [decode_unfinished(record.value) for record in found]
