"""Model steps wait out short outages, take labels and fields, and report as a batch does."""

import pytest

from tests.acceptance.model_service import chat, error
from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.scheduler.accounts.conftest import scheduler, service, url  # noqa: F401
from tests.polling import eventually
from wsaios.cli.workflow.notes import model_notes
from wsaios.scheduler.expressions.cel import CelExpression
from wsaios.scheduler.service.workflows import run_views

# ruff: noqa: F811

ASK = {"id": "ask", "model": "chat", "args": {"prompt": "hello"}}
CHILD = {"id": "ask", "workflow": "inner"}


def flow(step, name="night"):
    return {"name": name, "steps": [step], "output": "${steps.ask.result}"}


@pytest.fixture
def outage(service, monkeypatch):
    """The first four calls fail, which is one more than a task has attempts."""
    monkeypatch.setattr("wsaios.scheduler.core.dispatch.outages.provider_failures._LONGEST_STEP_DELAY_S", 0.01)
    monkeypatch.setattr("wsaios.scheduler.core.tasks.reports.backoff_s", lambda *_: 0)
    monkeypatch.setattr("wsaios.scheduler.core.tasks.reports.MIN_REFUSED_WAIT_S", 0)
    service.script = lambda _: error(502, "down") if len(service.requests) <= 4 else None


async def triggered(scheduler, step):
    await scheduler.publish(flow(ASK, "inner"))
    await scheduler.publish(flow(step))
    await scheduler.triggers.on_event("go", workflow="night")
    await scheduler.emit("go", {})

    async def started():
        return (await scheduler.triggers.get("night")).last_started

    return await scheduler.run_end(await eventually(started))


@pytest.mark.usefixtures("outage")
@pytest.mark.parametrize(
    "step, calls",
    [
        (ASK, 5),
        (ASK | {"foreach": "[1]"}, 5),
        (ASK | {"fields": ["title"]}, 5),
        (CHILD, 5),
        (CHILD | {"timeout_s": 60}, 3),
        (ASK | {"hold": False}, 3),
        (ASK | {"max_attempts": 2}, 2),
        (ASK | {"timeout_s": 60}, 3),
        (ASK | {"delivery": "at_most_once"}, 1),
        (ASK | {"on_failure": "continue"}, 3),
    ],
)
async def test_a_triggered_step_waits_out_an_outage_unless_it_handles_failures_itself(scheduler, service, step, calls):
    await triggered(scheduler, step)
    assert len(service.requests) == calls
    assert bool(await scheduler.batches()) == ("hold" in step or "fields" in step)


@pytest.mark.usefixtures("outage")
async def test_a_longer_outage_fails_the_step(scheduler, service, monkeypatch):
    monkeypatch.setattr("wsaios.kernel.providers.outage_wait.OUTAGE_TIMEOUT_S", 0.05)
    service.script = lambda _: error(502, "down")
    assert "down" in (await triggered(scheduler, ASK)).failure.message
    assert len(service.requests) > 3


@pytest.mark.usefixtures("outage")
@pytest.mark.parametrize("fields, state", [({}, "succeeded"), ({"hold": False}, "failed")])
async def test_a_run_from_python_waits_too_and_says_so(scheduler, capfd, fields, state):
    run = await scheduler.run_workflow(flow(ASK | fields))
    assert (await run.wait(LIMIT_S)).state == state
    assert capfd.readouterr().err.count("calls wait for their model's provider") == (state == "succeeded")


@pytest.mark.parametrize(
    "fields, answer, expected",
    [({"labels": "${['good', 'bad']}"}, "Bad.", "bad"), ({"fields": ["title"]}, '{"title": "Tea"}', {"title": "Tea"})],
)
async def test_a_step_without_foreach_takes_labels_and_fields(scheduler, service, fields, answer, expected):
    service.script = lambda _: chat(answer)
    assert await (await scheduler.run_workflow(flow(ASK | fields))).result(LIMIT_S) == expected


async def test_the_notes_cover_batches_tasks_and_child_runs(scheduler, service):
    service.script = lambda _: chat("Once upon", "unheard_of")
    await scheduler.publish(flow(ASK, "inner"))
    rows = {"id": "rows", "model": "chat", "foreach": "['tea', ' ']", "prompt": "On {item}"}
    run = await scheduler.run_workflow({"name": "night", "steps": [rows, CHILD | {"foreach": "[1, 2, 3]"}]})
    notes = "\n".join(await model_notes(scheduler, await run.wait(LIMIT_S), await run.steps()))
    assert "step rows: truncated: 2 results" in notes
    assert "step rows: blank prompts: 1 row" in notes
    assert "step ask/ask: truncated: 3 results" in notes


@pytest.mark.parametrize("in_args", [True, False])
async def test_an_expression_without_item_is_evaluated_once_for_each_run(scheduler, monkeypatch, in_args):
    sources = []
    evaluate = CelExpression.evaluate

    def recording(expression, context):
        sources.append(expression.source)
        return evaluate(expression, context)

    monkeypatch.setattr(CelExpression, "evaluate", recording)
    prompt = {"prompt": "${input.n * 2} ${item + 1}"}
    step = {"id": "ask", "model": "chat", "foreach": "[1, 2, 3]", **({"args": prompt} if in_args else prompt)}
    runs = [await scheduler.run_workflow(flow(step) | {"input": {"n": {}}}, input={"n": n}) for n in (3, 4)]
    assert [await run.result(LIMIT_S) for run in runs] == [["6 2", "6 3", "6 4"], ["8 2", "8 3", "8 4"]]
    assert sources.count("input.n * 2") == 2


async def test_the_steps_of_an_unfinished_run_are_counted_without_all_their_tasks(scheduler, monkeypatch):
    @scheduler.handler(max_attempts=1)
    async def invert(n):
        return 1 / (n - 90)

    elements = {"handler": "invert", "foreach": str(list(range(100))), "args": {"n": "${item}"}}
    first = elements | {"id": "first", "on_failure": "continue"}
    second = elements | {"id": "second", "max_attempts": 2, "backoff_initial_s": 1e10, "backoff_max_s": 1e10}
    run = await scheduler.run_workflow({"name": "night", "steps": [first, second]})

    async def settled():
        return [step.done for step in await run.steps()] == [100, 99]

    await eventually(settled)
    loaded = []
    monkeypatch.setattr(run_views, "_start_and_end", lambda task: loaded.append(task) or (1, None))
    finished, running = await run.steps()
    assert (finished.failed, finished.failure.kind, running.state) == (1, "ZeroDivisionError", "running")
    assert len(loaded) == run_views.SAMPLED_TASKS
