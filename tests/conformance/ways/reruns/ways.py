"""The ways of running failed work again. Each drives one booking on a running service.

`fail` runs the booking until it has failed. `again` runs it again, without options or with the user's answer to the
question, and returns when nothing more happens. It raises `Refusal` if the product asks instead.
"""

import json
import sys
from contextlib import suppress

from tests.conformance.ways.reruns import app
from tests.conformance.ways.table import Refusal, Table
from tests.forking import forked
from tests.polling import until
from wsaios import errors

TIMEOUT_S = 100
NIGHT = "2024-02-29"


class Way:
    def __init__(self, client, ledger, folder, *, releases):
        self.client = client
        self.ledger = ledger
        self.folder = folder
        self.releases = releases
        self.arguments = {"booking": str(folder), "releases": releases}

    @property
    def effects(self):
        return app.effects_of(self.folder)

    def again(self, answer=None):
        """`answer` is None, "carry on" or "start over"."""
        before = self.effects
        try:
            self._again(answer)
        except errors.NotPossible as error:
            assert self.effects == before
            raise Refusal(str(error)) from None

    def command(self, *words):
        command = [sys.executable, "-m", "wsaios", *words, "--ledger", self.ledger]
        return forked.run(command, cwd=self.folder, capture_output=True, text=True, timeout=TIMEOUT_S)


def options_for(answer, first_step="reserve"):
    return {None: {}, "carry on": {"keep_steps": True}, "start over": {"from_step": first_step}}[answer]


def wait_for(task):
    with suppress(errors.TaskFailed):
        task.result(TIMEOUT_S)


class AutomaticRetry(Way):
    def fail(self):
        self.task = self.client.submit("book", self.arguments, max_attempts=2, backoff_initial_s=0)

    def again(self, answer=None):
        try:
            self.task.result(TIMEOUT_S)
        except errors.TaskFailed:
            assert self.effects[-1] == "release"
            raise Refusal("the task stays failed") from None


class TaskReplay(Way):
    def fail(self):
        self.task = self.client.submit("book", self.arguments)
        wait_for(self.task)

    def _again(self, answer):
        self.client.replay(self.task.id, **options_for(answer))
        wait_for(self.task)


class RepeatedBatchCommand(Way):
    flags = ()

    def fail(self):
        (self.folder / "in.csv").write_text(f"booking,releases\n{self.folder},{self.releases}\n")
        self._run()

    def _again(self, answer):
        before = self.effects
        finished = self._run(*self.flags, *(["--keep-steps"] if answer else []))
        if self.effects == before:
            raise Refusal(finished.stdout + finished.stderr)

    def _run(self, *flags):
        return self.command("batch", "run", "in.csv", "--handler", "book", "--out", "out.csv", *flags)


class RetryFailed(RepeatedBatchCommand):
    flags = ("--retry-failed",)


class RetryOfSteps(Way):
    first_step = "reserve"

    def steps(self):
        return app.steps(str(self.folder), self.releases)

    def fail(self):
        self.run = self.client.run_workflow({"name": "book", "steps": self.steps()})
        assert self.run.wait(TIMEOUT_S).state == "failed"

    def _again(self, answer):
        self.run.retry(**options_for(answer, self.first_step))
        self.run.wait(TIMEOUT_S)


class RetryOfFunction(RetryOfSteps):
    first_step = "book"

    def steps(self):
        return [{"id": "book", "handler": "book", "args": self.arguments}]


class RetryOfElements(RetryOfSteps):
    """The first element of one `foreach` reserves the seat, and the second issues the ticket."""

    first_step = "issue"

    def steps(self):
        _, issue, *release = super().steps()
        elements = {"handler": "act", "foreach": "['reserve', 'issue']", "max_parallel": 1, "depends_on": []}
        return [issue | elements | {"args": issue["args"] | {"effect": "${item}"}}, *release]


class RetryOfChildRun(RetryOfSteps):
    first_step = "child"

    def steps(self):
        self.client.publish({"name": self.folder.name, "steps": super().steps()})
        return [{"id": "child", "workflow": self.folder.name}]


class RepeatedWorkflowCommand(RetryOfChildRun):
    def fail(self):
        self.definition = {
            "name": f"order_{self.folder.name}",
            "input": {"order": {"type": "string"}},
            "steps": self.steps(),
        }
        self._run("--input", "order=A1")

    def _again(self, answer):
        self._run("--input", "order=A1", *(["--fresh"] if answer else []))

    def _run(self, *flags):
        (self.folder / "flow.json").write_text(json.dumps(self.definition))
        finished = self.command("workflow", "run", "flow.json", *flags)
        if finished.returncode == 2:
            raise errors.NotPossible("repeat", "the run", "failed", finished.stderr)


class CorrectedWorkflowCommand(RepeatedWorkflowCommand):
    """It has no input, and its user gives the failed step more time."""

    def fail(self):
        self.definition = {"name": f"order_{self.folder.name}", "steps": app.steps(str(self.folder), self.releases)}
        self._run()

    def _again(self, answer):
        self.definition["steps"][1]["timeout_s"] = TIMEOUT_S
        if answer == "carry on":
            (failed,) = [run for run in self.client.runs(["failed"]) if run.workflow == self.definition["name"]]
            self.client.publish(self.definition)
            self.command("workflow", "retry", failed.id, "--latest", "--keep-steps")
        else:
            self._run(*(["--fresh"] if answer else []))


class WorkflowCommandAfterAnotherOrder(RepeatedWorkflowCommand):
    """A run with another input succeeds between the failure and the repetition."""

    def steps(self):
        return [step | {"when": step.get("when", "input.order == 'A1'")} for step in RetryOfSteps.steps(self)]

    def fail(self):
        super().fail()
        self._run("--input", "order=B2")
        assert self.client.runs(limit=1)[0].state == "succeeded"


class BackfillOfTask(Way):
    def fail(self):
        self.name = self.folder.name
        self.declare()
        self._again(None)

    def declare(self):
        self.client.triggers.cron("0 2 29 2 *", "book", self.arguments | {"day": "${trigger.date}"}, name=self.name)

    def _again(self, answer):
        self.client.triggers.backfill(self.name, NIGHT, **({"failed": "restart"} if answer else {}))
        until(lambda: self.client.triggers.get(self.name), lambda view: not (view.running or view.waiting))


class BackfillOfRun(BackfillOfTask):
    def declare(self):
        steps = app.steps(str(self.folder), self.releases)
        self.client.publish({"name": self.name, "input": {"day": {"type": "string"}}, "steps": steps})
        self.client.triggers.cron("0 2 29 2 *", workflow=self.name, input={"day": "${trigger.date}"}, name=self.name)


class Regenerate(Way):
    def fail(self):
        self.chat = self.client.chat("book_in_chat", self.folder.name)
        self.turn = self.chat.send("Book a seat")
        wait_for(self.turn)

    def _again(self, answer):
        wait_for(self.chat.send(replace=self.turn.id))


WAYS = {
    "automatic_retry": AutomaticRetry,
    "task_replay": TaskReplay,
    "repeated_batch_command": RepeatedBatchCommand,
    "retry_failed": RetryFailed,
    "retry_of_steps": RetryOfSteps,
    "retry_of_function": RetryOfFunction,
    "retry_of_elements": RetryOfElements,
    "retry_of_child_run": RetryOfChildRun,
    "repeated_workflow_command": RepeatedWorkflowCommand,
    "corrected_workflow_command": CorrectedWorkflowCommand,
    "workflow_command_after_another_order": WorkflowCommandAfterAnotherOrder,
    "backfill_of_task": BackfillOfTask,
    "backfill_of_run": BackfillOfRun,
    "regenerate": Regenerate,
}
TABLE = Table(WAYS)
