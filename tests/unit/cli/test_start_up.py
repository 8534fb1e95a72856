"""The command line loads only what the named command needs, and behaves as if it had loaded everything."""

import gc
import subprocess
import sys

import pytest
import typer

from wsaios.cli.application import COMMANDS, build_app
from wsaios.cli.start_up import StartUp

# Prints the loaded modules after the command's own output.
LISTING = """
import atexit, sys
atexit.register(lambda: print(*sys.modules))
from wsaios.cli import main
main()
"""
# A class is in a reference cycle, so only a collection closes its file.
BUFFERING_HANDLER = """
class Notes:
    file = open("notes.txt", "w")

def note(text):
    Notes.file.write(text)
"""


def run_batch(folder, handler):
    (folder / "in.csv").write_text("text\nkept\n")
    command = [sys.executable, "-c", LISTING, "batch", "run", "in.csv", "--handler", handler, "--out", "out.jsonl"]
    command += ["--running", "2", "--map", "text=text", "--quiet"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True, timeout=60).stdout.split()


def test_a_batch_loads_no_other_command_and_still_closes_its_handlers_files(tmp_path):
    (tmp_path / "notes.py").write_text(BUFFERING_HANDLER)
    loaded = set(run_batch(tmp_path, "notes:note"))
    assert "wsaios.cli.batch.run" in loaded
    assert not loaded & {"wsaios.cli.processes.serve", "wsaios.sdk.embedded.scheduler", "rich", "httpx", "aiohttp"}
    assert (tmp_path / "notes.txt").read_text() == "kept"


@pytest.mark.parametrize("name", COMMANDS)
def test_each_command_has_the_name_under_which_it_is_listed(name):
    assert list(typer.main.get_command(build_app([name])).commands) == [name]


def test_collections_are_postponed_only_during_start_up(monkeypatch):
    frozen = []
    monkeypatch.setattr(gc, "freeze", lambda: frozen.append(True))
    before, start_up = gc.get_threshold(), StartUp()
    start_up.finish()
    start_up.begin()
    during = gc.get_threshold()
    start_up.finish()
    assert (during > before, gc.get_threshold(), frozen) == (True, before, [True])


def test_a_hosted_models_client_loads_no_second_http_library():
    program = "import sys, wsaios.inference.openai.client; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=60)
    assert not set(loaded.stdout.split()) & {"httpx", "rich"}
