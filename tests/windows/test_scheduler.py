"""A scheduler on Windows: in a program, in a notebook and as a service."""

import json
import socket
import struct

import httpx

from tests.servers.wsaios_serve import ADMIN_KEY
from tests.windows.wine import PROGRAMS, Gate, windows_path

WORKFLOW = """\
name: greetings
steps:
  - {id: first, handler: greet, args: {name: 甲}}
  - {id: second, handler: greet, args: {name: "${steps.first.result}"}, depends_on: [first]}
output: ${steps.second.result}
"""
SERVE = ("python", "-m", "wsaios", "serve", "--port", "0")
SERVING = r"serving .* on (http://\S+)"


def test_lanes_workflows_triggers_and_goals_run(windows):
    windows.write("流 程.yaml", WORKFLOW)
    expected = {"coroutine": "你好 世界", "thread": True, "workflow": "你好 你好 甲", "trigger": 99, "goal": "reached"}
    assert windows.script("scheduler_features.py") == expected


def test_a_command_is_found_in_its_folder_and_passes_chinese_text(windows):
    found = windows.script("command_steps.py")
    assert "absolute path" in found.pop("chosen by cwd")
    assert found == {"python": "参数 输入", "relative": "found", "on the path": "found"}


def test_a_killed_durable_function_repeats_no_finished_step(windows, service):
    program = windows_path(PROGRAMS / "durable_function.py")
    with Gate(service, "review") as gate, windows.started("python", program) as first:
        first.wait_until(gate.reached)
        first.kill()
    assert windows.script("durable_function.py") == ["DRAFT", "REVIEW"]
    assert service.prompts == ["draft", "review", "review"]


def test_map_is_interrupted_in_a_notebook_and_resumes(windows, service):
    with Gate(service, "held") as gate, windows.started("python", windows_path(PROGRAMS / "notebook.py")) as notebook:
        notebook.wait_until(gate.reached)
        notebook.press_enter()
        assert notebook.wait_for(r"interrupted: (\w+)")[1] == "KeyboardInterrupt"
        gate.open()
        notebook.press_enter()
        assert json.loads(notebook.wait_for(r"again: (.*)")[1])["status"] == "ok", notebook.output
        assert notebook.finish() == 0, notebook.output
    assert service.prompts.count("first") == 1


def test_the_service_answers_calls_commands_and_clients_and_survives_a_kill(windows, service):
    windows.write("wsaios.toml", '# 配置\n[models.chat]\nmodel = "gpt-6-luna"\n')
    windows.write("in.csv", "text\n你好 a\n")
    windows.variables["WSAIOS_API_KEY"] = ADMIN_KEY
    options = {"headers": {"Authorization": f"Bearer {ADMIN_KEY}"}, "timeout": 120, "trust_env": False}
    with windows.started(*SERVE) as server, httpx.Client(base_url=server.wait_for(SERVING)[1], **options) as http:
        call = {"model": "chat", "messages": [{"role": "user", "content": "首都 of Peru?"}]}
        assert http.post("/v1/chat/completions", json=call).json()["choices"][0]["message"]["content"] == "Lima"
        assert "<html" in http.get("/ui/").text
        assert http.get("/ui/lib/api.js").is_success
        assert {http.get(f"/ui/{name}").status_code for name in ("a%3Cb", "C:/a", "nul", "a%00")} == {404}
        for _ in range(60):  # clients that give up before they are accepted
            with socket.create_connection(("127.0.0.1", http.base_url.port)) as client:
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        assert http.get("/ui/", headers={"Connection": "close"}).is_success
        assert http.get("/ui/").is_success
        with windows.started(*SERVE) as second:
            assert "as a standby" in second.wait_for(r"serving .*\n")[0]

        submit = "import wsaios; t = wsaios.Client().submit('model/chat', {'prompt': 'Japan'}); print(t.id, t.result())"
        task, answer = windows.run("python", "-c", submit).stdout.split()
        assert answer == "Tokyo"
        assert task in windows.run("wsaios", "task", "list").stdout
        batch = ("batch", "run", "in.csv", "--model", "chat", "--prompt", "{text}", "--out", "out.jsonl")
        assert "using the scheduler" in windows.run("wsaios", *batch).stderr
        assert windows.lines("out.jsonl") == [{"id": 1, "result": "你好 A"}]
        server.kill()
    with windows.interruptible(*SERVE[1:]) as server:
        server.wait_for(SERVING)
        assert task in windows.run("wsaios", "task", "list").stdout
        windows.press_ctrl_c()
        assert server.finish() in {0, 130}, server.output
        assert "Traceback" not in server.output
    assert len(service.requests) == 3


def test_the_process_lane_is_refused_by_name_and_listed_by_doctor(windows):
    windows.write("in.csv", "n\n1\n")
    windows.write("jobs.py", "def double(n: int):\n    return 2 * n\n")
    command = ("wsaios", "batch", "run", "in.csv", "--handler", "jobs:double", "--out", "out.jsonl")
    assert "process lane" in windows.run(*command, "--lane", "process", status=2).stderr
    windows.run(*command)
    assert windows.lines("out.jsonl") == [{"id": 1, "result": 2}]
    assert "process lane" in windows.run("wsaios", "doctor").stdout
