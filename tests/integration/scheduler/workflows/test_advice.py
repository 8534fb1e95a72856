"""What users are told after a failure, about a version that a trigger cannot start, and about a run that waits."""

import asyncio
import json
import re

import pytest
from typer.testing import CliRunner

from tests.integration.scheduler.workflows.shell import Shell
from tests.polling import eventually
from wsaios import AsyncClient, Scheduler, errors
from wsaios.cli.trigger.commands import trigger
from wsaios.kernel.workflows.trigger import OnEvent, StartWorkflow, TriggerSpec
from wsaios.scheduler.requests import ListWaits
from wsaios.sdk.embedded.scheduler import view_of

JOBS = """
from pathlib import Path

async def order(context):
    await context.step("charge", lambda: Path(f"charge {context.key('charge').encode().hex()}").touch())
    await context.step("receipt", Path("template").read_text)

def check(name):
    Path(name).stat()
    return name

def pay(name):
    with open("paid", "a") as file:
        print(name or "", file=file)

async def pay_durably(name, context):
    if name:
        await context.step("pay", pay, name)
"""
ECHO = {"name": "flow", "steps": [{"id": "a", "handler": "echo", "args": {"value": 7}}]}
NEEDS_INPUT = ECHO | {"input": {"language": {}}}


def shell_with(folder, *steps):
    (folder / "jobs.py").write_text(JOBS)
    (folder / "flow.json").write_text(json.dumps({"name": "flow", "steps": steps}))
    return Shell(folder)


@pytest.mark.slow
@pytest.mark.regression
def test_a_failed_command_offers_both_retries_and_a_plain_one_is_refused(tmp_path):
    shell = shell_with(tmp_path, {"id": "order", "handler": "jobs:order", "max_attempts": 1})
    keeping, over = re.findall(r"run: wsaios workflow (retry .*)", shell("run", "flow.json", status=1))
    plain = keeping.removesuffix(" --keep-steps")
    assert over == f"{plain} --from order"
    assert "to carry on, pass --keep-steps; to start over, pass --from order" in shell(*plain.split(), status=2)
    shell(*over.split(), status=1)
    assert "--from starts 'order' over" in shell(*keeping.split(), "--from", "order", status=2)
    (tmp_path / "template").touch()
    shell(*keeping.split(), "--detach")
    shell("run", plain.removeprefix("retry "))
    assert len(list(tmp_path.glob("charge *"))) == 2


@pytest.mark.slow
@pytest.mark.regression
def test_a_repeated_command_names_the_function_that_every_retry_starts_over(tmp_path):
    fails = {"id": "reply", "wait_for": {"event": "reply", "timeout_s": 0.01}, "on_failure": "fail_at_end"}
    shell = shell_with(tmp_path, fails, {"id": "order", "handler": "jobs:order", "depends_on": ["reply"]})
    (tmp_path / "template").touch()
    shell("run", "flow.json", status=1)
    assert "which starts the durable functions of 'order' over" in shell("run", "flow.json", status=1)


@pytest.mark.slow
def test_a_timeout_points_to_signal(tmp_path):
    wait = {"id": "reply", "wait_for": {"event": "reply", "timeout_s": 0.01}}
    shell = shell_with(tmp_path, wait)
    assert "wsaios workflow signal RUN EVENT" in shell("run", "flow.json", status=1)


@pytest.mark.slow
async def test_show_names_the_child_and_the_events_that_a_failing_run_waits_for(tmp_path):
    async def ask(context):
        await context.wait_for("answer")

    shell = Shell(tmp_path)
    waits = [{"id": "review", "wait_for": {"event": "approval"}}, {"id": "ask", "handler": "ask"}]
    fails = {"id": "fails", "wait_for": {"event": "go"}, "workflow": "unknown"}
    async with Scheduler(shell.url, grace_s=0.1) as scheduler:
        scheduler.add_handler("ask", ask)
        await scheduler.publish({"name": "child", "steps": waits})
        inner = {"id": "inner", "workflow": "child", "foreach": "[1]"}
        run = await scheduler.run_workflow({"name": "flow", "steps": [inner, fails]})
        (wait,) = await eventually(lambda: view_of(scheduler).ask(ListWaits("", "", 1)))
        await run.signal("go")
        await eventually(run.status, lambda view: view.failure)
        shown = await asyncio.to_thread(shell, "show", run.id)
    child = re.search(r"inner waits for its child (\w+)", shown)[1]
    assert f"wsaios workflow signal {child} approval" in shown
    assert f"inner/ask waits for the event 'answer'; to send it: wsaios task signal {wait.task} answer" in shown
    assert f"wsaios workflow cancel {run.id}" in shown


async def test_the_caller_and_the_log_name_a_trigger_that_cannot_start_a_version(site, caplog, capsys):
    scheduler = await site.open()
    await scheduler.publish(ECHO)
    async with AsyncClient(site.url) as client:
        await client.triggers.add(TriggerSpec("helpdesk", OnEvent("ticket"), StartWorkflow("flow", {})))
        await client.publish(NEEDS_INPUT)
        await client.route("flow", {1: 100})
        await client.route("flow", {1: 50, 2: 50})
    await scheduler.flush()
    assert caplog.text.count("the trigger 'helpdesk' cannot start flow v2: 'language' is missing") == 2
    assert capsys.readouterr().err.count("cannot start a current version of its workflow trigger='helpdesk'") == 2


async def test_the_latest_version_starts_a_run_only_if_its_input_was_computed(site):
    scheduler = await site.open()
    await scheduler.publish(NEEDS_INPUT)
    await scheduler.triggers.add(TriggerSpec("helpdesk", OnEvent("ticket"), StartWorkflow("flow")))
    await scheduler.emit("ticket", {})
    await scheduler.emit("ticket", "no mapping")
    without_input, with_empty_input = await eventually(scheduler.runs, lambda runs: len(runs) == 2)
    await scheduler.publish(ECHO)
    with pytest.raises(errors.NotPossible, match="start a new run"):
        await scheduler.retry(without_input.id, latest=True)
    await scheduler.retry(with_empty_input.id, latest=True)
    assert await scheduler.run_result(with_empty_input.id, timeout_s=60) == {"a": 7}


def test_trigger_add_says_that_it_replaces_one_with_the_same_event(tmp_path):
    add = ["add", "shop", "--on-event", "up", "--ledger", str(tmp_path / "work.db"), "--args"]
    first, second = (CliRunner().invoke(trigger, [*add, arguments]) for arguments in ('{"n": 1}', '{"n": 2}'))
    assert first.stderr == ""
    assert 'previously: a task of shop {"n":1}' in second.stderr


async def test_the_configured_cpu_limit_fails_a_long_filter(tmp_path):
    (tmp_path / "wsaios.toml").write_text("[expressions]\ncpu_s = 0.001\n")
    step = {"id": "a", "wait_for": {"event": "go"}, "when": "input.rows.filter(row, row >= 0) == []"}
    definition = {"name": "flow", "input": {"rows": {}}, "steps": [step]}
    async with Scheduler(str(tmp_path / "work.db"), config=tmp_path / "wsaios.toml") as scheduler:
        run = await scheduler.run_workflow(definition, input={"rows": list(range(20_000))})
        with pytest.raises(errors.RunFailed, match=r"limit of 0\.001 s of CPU time"):
            await run.result(60)


@pytest.mark.slow
@pytest.mark.regression
@pytest.mark.parametrize("handler", ["jobs:pay", "jobs:pay_durably"])
def test_a_failed_command_offers_to_keep_the_elements_that_did_not_read_the_failed_one(tmp_path, handler):
    each = {"args": {"name": "${item}"}, "max_attempts": 1}
    check = {"id": "check", "handler": "jobs:check", "foreach": "['flow.json', 'late']", "on_failure": "fail_at_end"}
    pay = {"id": "pay", "handler": handler, "foreach": "steps.check.result", "depends_on": ["check"]}
    shell = shell_with(tmp_path, check | each, pay | each)
    advice = re.search(r"elements of 'pay', run: wsaios workflow (retry .*)", shell("run", "flow.json", status=1))
    (tmp_path / "late").touch()
    assert "start over" not in shell(*advice[1].split())
    assert (tmp_path / "paid").read_text().split() == ["flow.json", "late"]


@pytest.mark.slow
@pytest.mark.regression
@pytest.mark.parametrize("first", [{"handler": "jobs:check", "args": {"name": "late"}}, {"handler": "jobs:order"}])
def test_each_advised_retry_names_the_succeeded_step_that_it_repeats(tmp_path, first):
    pay = {"id": "pay", "handler": "jobs:pay", "args": {"name": "A"}, "depends_on": ["first"]}
    shell = shell_with(tmp_path, first | {"id": "first", "max_attempts": 1, "on_failure": "fail_at_end"}, pay)
    shell("run", "flow.json", status=1)
    advice = [line for line in shell("run", "flow.json", status=1).splitlines() if "wsaios workflow retry" in line]
    assert len(advice) >= 2
    assert all("the retry repeats 'pay', which had succeeded" in line for line in advice), advice
