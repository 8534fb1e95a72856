"""What can happen to a run while its command has given up the ledger."""

import signal

import pytest

from tests.acceptance.model_service import Reply, model_service
from tests.acceptance.reruns.command_lines import EACH, workflow
from tests.acceptance.reruns.terminals import two_terminals
from tests.acceptance.reruns.waiting_workflows import APPROVE, PUBLISH, approve, start_and_hold, start_and_wait
from tests.polling import until

pytestmark = pytest.mark.slow


@pytest.fixture
def terminals(tmp_path):
    with two_terminals(tmp_path) as both:
        yield both


@pytest.mark.regression
def test_a_command_that_names_the_run_does_not_take_it_to_the_new_owners_server(terminals):
    left, right = terminals
    first, run = start_and_wait(left, EACH, APPROVE, PUBLISH)
    start_and_wait(right, EACH, APPROVE)
    watcher = right.start("workflow", "run", run)
    watcher.wait_for("'workflow run'")
    approve(left, run)
    first.end()
    watcher.end()
    assert (left.bought, right.bought) == (["draft", "publish"], ["draft"])


@pytest.mark.regression
def test_the_command_returns_for_a_callback_that_the_new_owner_cannot_sign(terminals):
    left, right = terminals
    left.environment |= {"WSAIOS_CALLBACK_SECRET": "whsec_" + "A" * 32, "WSAIOS_HTTP_PRIVATE_HOSTS": "127.0.0.1"}
    with model_service() as receiver:
        receiver.script = lambda _: Reply(200, {})
        words = workflow(left, EACH, APPROVE, texts=["draft"])
        first = left.start(*words, "--callback", f"{receiver.url}/chat/completions")
        until(lambda: left.bought)
        with left.client() as client:
            run = client.runs()[0].id
        start_and_wait(right, EACH, APPROVE)
        approve(left, run)
        first.end()
        assert len(receiver.requests) == 1


@pytest.mark.regression
def test_the_new_owner_does_not_report_the_runs_handlers_as_missing(terminals):
    left, right = terminals
    (left.folder / "steps.py").write_text("def send():\n    pass\n")
    _, run = start_and_wait(left, EACH, APPROVE, {"id": "send", "handler": "steps:send", "depends_on": ["approve"]})
    (left.folder / "steps.py").unlink()
    start_and_hold(right)
    approve(left, run)
    with left.client() as client:
        until(lambda: client.run_steps(run)[2].state == "ready")
        assert not client.overview().lacking


@pytest.mark.regression
def test_ctrl_c_in_an_outage_says_that_the_run_is_not_paused(tmp_path, durable_postgres):
    with two_terminals(tmp_path, durable_postgres.fresh()) as (left, right):
        first, run = start_and_wait(left, EACH, APPROVE, PUBLISH)
        start_and_hold(right)
        durable_postgres.stop()
        try:
            first.wait_for("waiting for the ledger")
            first.send(signal.SIGINT)
            assert f"wsaios workflow pause {run}" in first.end(130).err
        finally:
            durable_postgres.start()
