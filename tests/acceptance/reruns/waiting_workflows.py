"""Workflows that wait for an approval or for a call, while another command runs."""

from tests.acceptance.reruns.command_lines import EACH, workflow
from tests.polling import until

APPROVE = {"id": "approve", "wait_for": {"event": "approved"}, "depends_on": ["each"]}
PUBLISH = {"id": "publish", "model": "chat", "args": {"prompt": "publish"}, "depends_on": ["approve"]}


def start_and_wait(terminal, *steps, texts=("draft",)):
    """Start a workflow. Once it or its child waits for an approval, return the command and the id of that run."""
    before = len(terminal.bought)
    command = terminal.start(*workflow(terminal, *steps, texts=texts))
    until(lambda: terminal.bought[before:])
    with terminal.client() as client:
        run = client.runs()[0].id
        until(lambda: client.run_steps(run)[1].state == "waiting")
    return command, run


def start_and_hold(terminal):
    command = terminal.start(*workflow(terminal, EACH, texts=["HOLD"], name="busy"))
    until(lambda: "HOLD" in terminal.bought)
    return command


def approve(terminal, run):
    with terminal.client() as client:
        client.signal("approved", run=run)
