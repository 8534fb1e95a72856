"""The tutorial's agent, killed during a model call and while it waits for its approval."""

import signal
import subprocess
import sys
import threading

import pytest

from tests.acceptance.docs.documents import DOCS, blocks
from tests.acceptance.docs.environments import environment
from tests.acceptance.model_service import Reply, model_service
from wsaios import Client

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

LIMIT_S = 90


def test_the_tutorials_agent_is_killed_twice_and_repeats_no_finished_call(tmp_path):
    (program,) = (block.text for block in blocks(DOCS / "tutorials" / "durable-agent.md") if block.file)
    # The tutorial's program exits when the agent waits. This one stays, so that it can be killed.
    staying = program.replace(' is waiting" if state == "pending" else await task.result())', '", flush=True)')
    assert staying != program
    (tmp_path / "support.py").write_text(
        staying.replace("\n\n\nasyncio.run", "\n        print(await task.result())\n\n\nasyncio.run")
    )
    asked_again, killed = threading.Event(), threading.Event()

    def hang_on_the_second_request(request):
        if request.body["messages"][-1]["role"] != "tool" or killed.is_set():
            return None
        asked_again.set()
        killed.wait(LIMIT_S)
        return Reply(0)

    with model_service() as service:
        service.script = hang_on_the_second_request

        def started():
            command, variables = [sys.executable, "support.py"], environment() | service.environment
            return subprocess.Popen(command, cwd=tmp_path, env=variables, stdout=subprocess.PIPE, text=True)

        def output_after_kill(process):
            process.kill()
            printed = process.stdout.read()
            assert process.wait() == -signal.SIGKILL
            return printed

        with started() as waiting:
            task = waiting.stdout.readline().strip()
            assert output_after_kill(waiting) == ""
        with Client(f"sqlite:///{tmp_path}/wsaios.db") as client:
            (wait,) = (step for step in client.task_steps(task) if step.state == "waiting")
            assert wait.show == {"tool": "refund", "arguments": {"order": "A17"}}
            client.signal_task(task, wait.name, data=True)
        with started() as asking:
            asked_again.wait(LIMIT_S)
            assert output_after_kill(asking) == "paying back A17\n"
        killed.set()
        with started() as last:
            try:
                printed, _ = last.communicate(timeout=LIMIT_S)
            finally:
                last.kill()

    assert printed == f"{task}\nYour order has been refunded.\n"
    # Only the request that was in progress at the kill is sent twice.
    assert service.prompts == ["Please refund order A17", "refunded A17", "refunded A17"]
