"""The owner of a ledger on Windows: its event loop, its port, and Ctrl-C."""

import base64
import json
import socket
from contextlib import suppress

from tests.windows.wine import PROGRAMS, TIMEOUT_S, Gate, windows_path
from wsaios import Client

MAP = """\
import wsaios
rows = [{"text": "first"}, {"text": "held"}]
try:
    print([row["result"] for row in wsaios.map(rows, model="gpt-6-luna", prompt="{text}", running=1)])
except KeyboardInterrupt:
    print("caught Ctrl-C")
"""


def answer_to(secret, port):
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as client, suppress(ConnectionResetError):
        client.sendall(secret)
        return client.recv(len(secret), socket.MSG_WAITALL)
    return b""


def test_a_scheduler_on_a_selector_loop_runs_commands_guards_its_port_and_stops_at_ctrl_c(windows):
    port_file = windows.folder / "work.db.port"
    with windows.interruptible(windows_path(PROGRAMS / "selector_loop.py")) as owner:
        found = json.loads(owner.wait_for(r"found: (.*)")[1])
        assert found == {"order": list(range(50)), "output": "你好 A", "due": "21:15"}
        assert owner.wait_for(r"batch file: (.*)")[1].count("cmd.exe would interpret '&'") == 1
        assert owner.wait_for(r"years: (\d+ \d+)")[1] == "1938 8307"
        assert owner.wait_for(r"exclusive port: (\w+)")[1] == "True"
        assert owner.wait_for(r"same file id: (\w+)")[1] == "True"

        address = json.loads(port_file.read_bytes())
        secret, reply = (base64.b64decode(address[name]) for name in ("client_secret", "owner_secret"))
        assert answer_to(bytes(len(secret)), address["port"]) == b""
        assert answer_to(secret, address["port"]) == reply

        windows.run("wsaios", "ledger", "backup", "副 本.db", "--ledger", "work.db")
        windows.press_ctrl_c()
        assert owner.finish() == 0, owner.output
    assert "Traceback" not in owner.output
    assert not port_file.exists()
    assert [path.name for path in windows.folder.glob("*副 本*")] == ["副 本.db"]
    # Wine turns an access list into mode bits, and gives the group those of the user.
    assert [(windows.folder / name).stat().st_mode & 0o007 for name in ("work.db", "副 本.db")] == [0, 0]
    with Client(str(windows.folder / "副 本.db")) as copy:
        assert len(copy.tasks(handler="note", limit=100)) == 50


def test_map_is_interrupted_in_a_script_and_resumes(windows, service):
    windows.write("job.py", MAP)
    with Gate(service, "held") as gate, windows.interruptible("job.py") as script:
        script.wait_until(gate.reached)
        windows.press_ctrl_c()
        script.wait_for("caught Ctrl-C")
        assert script.finish() == 0, script.output
    assert "Traceback" not in script.output
    assert windows.run("python", "job.py").stdout.strip() == "['FIRST', 'HELD']"
    assert service.prompts.count("first") == 1
