"""Whose answers a workflow's model step may reuse."""

from types import SimpleNamespace

import pytest

from wsaios.definitions.workflow.definition import Definition, Step
from wsaios.kernel.batches.batch_definition import BatchDefinition, definition_of
from wsaios.kernel.storage.cli_work import CommandOptions
from wsaios.scheduler.core.workflows.step_reuse import set_reuse, withheld_runs

RERUN = CommandOptions(reuses=("earlier",))


def batch_meta(workflow, command):
    draft = SimpleNamespace(batch=SimpleNamespace(meta={}), definition=BatchDefinition())
    set_reuse(draft, workflow, workflow.steps[0], command)
    return draft.batch.meta


@pytest.mark.parametrize(
    "of_workflow, of_step, command, reuses",
    [
        (False, None, None, False),
        (True, None, None, True),
        (False, True, None, True),
        (True, False, None, False),
        (False, False, RERUN, False),
        (True, None, RERUN, True),
        (True, True, CommandOptions(fresh=True), False),
        (False, None, CommandOptions(reuses=("earlier",), only_foreach=("earlier",)), False),
    ],
)
def test_a_step_overrides_its_workflow_and_fresh_overrides_both(of_workflow, of_step, command, reuses):
    workflow = Definition(name="flow", steps=[Step(id="ask", model="chat", reuse=of_step)], reuse=of_workflow)
    meta = batch_meta(workflow, command)
    assert definition_of(meta).reuse == reuses
    assert "reuses_from" not in meta
    assert ("fresh" in meta) == (command is not None and command.fresh)


def test_a_rerun_reuses_only_its_earlier_runs_and_not_the_other_steps_of_its_model():
    steps = [Step(id="draft", model="chat"), Step(id="review", model="chat"), Step(id="grade", model="judge")]
    meta = batch_meta(Definition(name="flow", steps=steps), RERUN)
    assert definition_of(meta).reuse
    assert meta["reuses_from"] == {"runs": ("earlier",), "other_steps": ("flow/review",)}


def test_some_runs_pass_on_answers_only_to_a_foreach_and_all_that_it_depends_on():
    steps = [
        Step(id="plan"),
        Step(id="list", depends_on=["plan"]),
        Step(id="answer", depends_on=["list"], foreach="steps.list"),
        Step(id="summary", depends_on=["answer"]),
    ]
    workflow = Definition(name="flow", steps=steps)
    command = CommandOptions(only_foreach=("earlier",))
    assert [step.id for step in steps if withheld_runs(workflow, step, command)] == ["summary"]
