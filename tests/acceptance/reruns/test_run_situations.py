"""The situations in which ``workflow run`` meets an earlier run. docs/how-to/run-a-file-again.md has their rules."""

import json
import re
import signal
from contextlib import ExitStack
from itertools import pairwise

import pytest

from tests.acceptance.reruns.terminals import two_terminals
from tests.polling import until

pytestmark = pytest.mark.slow
CHECK = "import os\ndef check():\n    assert not os.path.exists('rejected')\n"
TIDY = "def tidy():\n    print({0!r}, file=open('tidied', 'a'))\n    return {0!r}\n"
CAP = ("--max-cost", "0.03")
PAID_AGAIN = {"all": [], "`foreach`": ["draft"], "none": ["topic", "row", "draft"]}


class Job:
    """A workflow whose earlier run has bought a topic, a row and a draft, and has stopped at one of its later steps."""

    def __init__(self, terminal, client, stack):
        self.terminal = terminal
        self.client = client
        self.stack = stack
        self.top = {}
        self.day = "Monday"
        self.options = ()
        self.waits = False
        self.first_steps = [{"id": "tidy", "handler": "tidying:tidy"}]
        self.last_steps = []
        self.write("checks.py", CHECK)
        self.write("tidying.py", TIDY.format("old"))

    def write(self, name, text):
        (self.terminal.folder / name).write_text(text)

    def words(self):
        steps = [
            *map(dict, self.first_steps),
            {"id": "topic", "model": "chat", "args": {"prompt": "topic"}},
            {"id": "rows", "model": "chat", "foreach": "['row']", "prompt": "{item}"},
            {"id": "draft", "model": "chat", "args": {"prompt": "draft"}},
            {"id": "check", "handler": "checks:check", "max_attempts": 1},
            {"id": "title", "model": "chat", "args": {"prompt": "title"}},
            {"id": "teaser", "model": "chat", "args": {"prompt": "teaser"}},
            *self.last_steps,
        ]
        if self.waits:
            steps.append({"id": "approve", "wait_for": {"event": "approved"}})
        for before, step in pairwise(steps):
            step["depends_on"] = [before["id"]]
        definition = {"name": "job", "input": {"day": {"type": "string"}}, "steps": steps, **self.top}
        self.write("job.json", json.dumps(definition))
        return "workflow", "run", "job.json", "--input", f"day={self.day}", *self.options

    def is_at_rest(self):
        """Return whether each run has ended, is paused or waits for its approval."""
        return all(self.client.run_steps(run.id)[-1].state == "waiting" for run in self.client.runs(["running"]))

    def succeed(self):
        self.terminal.run(*self.words())

    def fail(self):
        self.write("rejected", "")
        return self.terminal.run(*self.words(), status=1)

    def reach_cap(self):
        self.terminal.run(*self.words(), *CAP, status=75)

    def reach_cap_of_step(self):
        tags = str(list("abcdefghij"))
        self.last_steps = [{"id": "tags", "model": "chat", "foreach": tags, "prompt": "{item}", "max_cost": 0.01}]
        self.terminal.run(*self.words(), status=75)

    def wait(self):
        self.waits = True
        command = self.terminal.start(*self.words())
        until(lambda: self.terminal.bought and self.is_at_rest())
        return command

    def wait_on_scheduler(self):
        self.detach()
        self.wait().end()

    def interrupt(self):
        command = self.wait()
        command.send(signal.SIGINT)
        command.end(130)

    def kill(self):
        self.terminal.stopped_at_call(4, signal.SIGKILL, *self.words())

    def kill_and_serve(self):
        command = self.wait()
        command.send(signal.SIGKILL)
        command.end(-signal.SIGKILL)
        self.detach()

    def repeat(self):
        pass

    def change_input(self):
        self.day = "Tuesday"

    def change_definition(self):
        self.top["description"] = "corrected"

    def ask_for_reuse(self):
        self.top["reuse"] = True

    def edit_check(self):
        self.write("checks.py", "def check():\n    pass\n")

    def edit_tidy(self):
        self.write("tidying.py", TIDY.format("corrected"))

    def keep_cap(self):
        self.options += CAP

    def raise_cap(self):
        self.options += ("--max-cost", "1")

    def fresh(self):
        self.options += ("--fresh",)

    def detach(self):
        self.stack.enter_context(self.terminal.serving())
        self.options += ("--detach",)


EARLIER = {
    "succeeded": Job.succeed,
    "failed": Job.fail,
    "paused by Ctrl-C": Job.interrupt,
    "paused at its cap": Job.reach_cap,
    "paused at a step's cap, with none of its own": Job.reach_cap_of_step,
    "killed": Job.kill,
    "killed, and continued by a scheduler": Job.kill_and_serve,
    "running in another command": Job.wait,
    "running on a scheduler": Job.wait_on_scheduler,
}
CHANGES = {
    "no change": Job.repeat,
    "another input": Job.change_input,
    "a changed definition": Job.change_definition,
    "`reuse: true`": Job.ask_for_reuse,
    "`--fresh`": Job.fresh,
    "`--detach`": Job.detach,
    "a higher `--max-cost`": Job.raise_cap,
    "a `--max-cost` that is no higher": Job.keep_cap,
    "an edit to the failed step's file": Job.edit_check,
    "an edit to a finished step's file": Job.edit_tidy,
}
OUTCOMES = {
    "continues it": (1, "resuming unfinished {run}"),
    "continues it, and names the file": (1, "tidying.py has changed since {run}"),
    "leaves it paused, and exits with 75": (1, "to start a new run, add --fresh"),
    "starts a new run": (2, ""),
    "starts a new run, and names the paused one": (2, "{run} stays paused"),
    "asks for `workflow retry` or `--fresh`": (
        1,
        "'tidy' has already done; to carry on, run `wsaios workflow retry {run}",
    ),
    "asks for `workflow retry --latest` or `--fresh`": (1, "run `wsaios workflow retry {run} --latest`"),
    "starts a new run, and suggests `reuse: true`": (2, "add `reuse: true`"),
}
EXIT_STATUSES = {
    "leaves it paused, and exits with 75": [75],
    "asks for `workflow retry` or `--fresh`": [2],
    "asks for `workflow retry --latest` or `--fresh`": [2],
}
# The earlier run, what the command changes, what it then does, and the answers that are kept or reused.
SITUATIONS = [
    ("paused by Ctrl-C", "no change", "continues it", "all"),
    ("paused by Ctrl-C", "another input", "starts a new run", "all"),
    ("paused by Ctrl-C", "`--fresh`", "starts a new run", "none"),
    ("paused by Ctrl-C", "an edit to a finished step's file", "continues it, and names the file", "all"),
    ("paused at its cap", "a higher `--max-cost`", "continues it", "all"),
    ("paused at its cap", "a `--max-cost` that is no higher", "leaves it paused, and exits with 75", "all"),
    (
        "paused at its cap",
        "a `--max-cost` that is no higher, and `--detach`",
        "starts a new run, and names the paused one",
        "all",
    ),
    ("paused at a step's cap, with none of its own", "`--detach`", "starts a new run, and names the paused one", "all"),
    ("killed", "no change", "continues it", "all"),
    ("killed", "another input", "starts a new run", "all"),
    ("killed, and continued by a scheduler", "no change", "starts a new run", "none"),
    ("running on a scheduler", "no change", "starts a new run", "none"),
    ("running in another command", "another input", "starts a new run", "none"),
    ("running in another command", "a changed definition", "starts a new run", "all"),
    ("failed", "no change", "asks for `workflow retry` or `--fresh`", "all"),
    ("failed", "`--fresh`", "starts a new run", "none"),
    ("failed", "another input", "starts a new run", "`foreach`"),
    ("failed", "a changed definition", "asks for `workflow retry --latest` or `--fresh`", "all"),
    ("failed", "an edit to the failed step's file", "asks for `workflow retry` or `--fresh`", "all"),
    ("failed", "an edit to the failed step's file, and another input", "starts a new run", "all"),
    ("failed", "an edit to a finished step's file", "asks for `workflow retry` or `--fresh`", "all"),
    ("succeeded", "a changed definition", "starts a new run, and suggests `reuse: true`", "none"),
    ("succeeded", "`reuse: true`", "starts a new run", "all"),
]


@pytest.fixture
def job(tmp_path):
    with two_terminals(tmp_path) as (terminal, _), terminal.client() as client, ExitStack() as stack:
        yield Job(terminal, client, stack)


@pytest.mark.parametrize("earlier, changes, outcome, answers", SITUATIONS)
@pytest.mark.regression
def test_a_command_treats_an_earlier_run_by_its_state_and_the_change(job, earlier, changes, outcome, answers):
    EARLIER[earlier](job)
    (first,) = job.client.runs()
    assert job.terminal.bought[:3] == PAID_AGAIN["none"]
    for change in changes.split(", and "):
        CHANGES[change](job)

    runs, message = OUTCOMES[outcome]
    command = job.terminal.start(*job.words())
    command.wait_for(message.format(run=first.id))
    if job.waits:
        until(lambda: len(job.client.runs()) == runs)
    else:
        command.end(*EXIT_STATUSES.get(outcome, [0, 1]))
    until(lambda: job.is_at_rest() or job.client.runs()[0].ended)

    assert len(job.client.runs()) == runs
    assert [prompt for prompt in job.terminal.bought[3:] if prompt in PAID_AGAIN["none"]] == PAID_AGAIN[answers]
    assert [step.state for step in job.client.run_steps(job.client.runs()[0].id)[:4]] == ["succeeded"] * 4
    assert len((job.terminal.folder / "tidied").read_text().split()) == runs


def test_a_failed_run_names_the_option_with_which_a_corrected_input_pays_nothing(job):
    assert "`reuse: true`" in job.fail().err
    job.top = {"reuse": True}
    job.change_input()
    job.fail()
    assert job.terminal.bought == ["topic", "row", "draft"]


def test_a_corrected_function_reuses_the_answers_of_a_run_that_had_no_effect(job):
    job.first_steps = []
    job.fail()
    job.edit_check()
    job.succeed()
    assert job.terminal.bought == ["topic", "row", "draft", "title", "teaser"]


@pytest.mark.regression
def test_a_correction_that_fails_too_does_not_pass_its_draft_to_later_nights(job):
    job.first_steps = []
    job.fail()
    job.change_definition()
    job.fail()
    job.change_input()
    job.fail()
    assert job.terminal.bought == ["topic", "row", "draft", "draft"]


@pytest.mark.regression
def test_a_child_workflow_of_a_failed_night_passes_on_only_its_rows(job):
    job.write("rejected", "")
    job.terminal.run("workflow", "publish", job.words()[2])
    child = {"id": "child", "workflow": "job", "args": {"day": "${input.day}"}}
    job.write("outer.json", json.dumps({"name": "outer", "input": {"day": {"type": "string"}}, "steps": [child]}))
    for day in ("Monday", "Tuesday"):
        job.terminal.run("workflow", "run", "outer.json", "--input", f"day={day}", status=1)
    assert job.terminal.bought == ["topic", "row", "draft", "draft"]


@pytest.mark.regression
def test_a_run_without_a_record_counts_as_unchanged(job):
    job.first_steps = []
    job.write("rejected", "")
    run = job.client.run_workflow(job.terminal.folder / job.words()[2], input={"day": job.day})
    job.terminal.run("workflow", "run", run.id, status=1)
    job.edit_check()
    assert "the same command has failed before" in job.terminal.run(*job.words()).err


@pytest.mark.regression
def test_the_advice_on_an_edited_file_runs_its_step_again_and_pays_for_no_other(job):
    job.write("exports.py", "from tidying import tidy\n")
    steps = [
        {"id": "tidy", "handler": "exports:tidy"},
        {"id": "rows", "model": "chat", "foreach": "['a', 'b']", "prompt": "{item}"},
        {"id": "end", "handler": "checks:check", "wait_for": {"event": "approved"}, "depends_on": ["rows"]},
    ]
    job.write("job.json", json.dumps({"name": "job", "steps": steps, "output": "${steps.tidy.result}"}))
    words = ("workflow", "run", "job.json", "--out", "out.json")
    first = job.terminal.start(*words)
    until(lambda: job.terminal.bought and job.is_at_rest())
    until(lambda: job.client.run_steps(job.client.runs()[0].id)[0].state == "succeeded")
    first.send(signal.SIGINT)
    first.end(130)
    job.edit_tidy()
    job.client.signal("approved", run=job.client.runs()[0].id)
    advice = re.search("has ended: wsaios (.*)", job.terminal.run(*words).err)[1]
    assert json.loads((job.terminal.folder / "out.json").read_text()) == "old"
    job.terminal.run(*advice.split())
    assert json.loads((job.terminal.folder / "out.json").read_text()) == "corrected"
    assert sorted(job.terminal.bought) == ["a", "b"]


def test_a_function_that_fails_on_a_scheduler_says_that_a_correction_needs_a_restart(job):
    job.write("rejected", "")
    with job.terminal.serving():
        assert "restart it after an edit" in job.terminal.run(*job.words(), status=1).err
