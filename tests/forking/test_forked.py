"""A forked program behaves like one that is started as usual, or else it is started as usual."""

import json
import os
import signal
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from unittest.mock import patch

import psutil
import pytest

from tests.forking import forked
from tests.polling import until

ROOT = Path(__file__).parents[2]
ENVIRONMENT = forked.initial_environment() if forked.is_enabled() else {}
DESCRIBE = """
import atexit, json, os, signal, sys, warnings
streams = [
    [s.name, s.mode, s.encoding, s.errors, s.line_buffering, s.write_through, s.seekable(), type(s.buffer).__name__]
    for s in (sys.stdin, sys.stdout, sys.stderr)
]
print(json.dumps({
    "name": __name__,
    "arguments": sys.argv,
    "path": sys.path,
    "folder": os.getcwd(),
    "environment": dict(os.environ),
    "parent": os.getppid(),
    "group": os.getpgrp(),
    "descriptors": sorted(os.listdir("/proc/self/fd")),
    "streams": streams,
    "input": sys.stdin.read(),
    "writes_bytecode": not sys.dont_write_bytecode,
    "warnings_fail": ("error", None, Warning, None, 0) in warnings.filters,
    "handlers": [str(signal.getsignal(number)) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGPIPE)],
}))
atexit.register(print, "at exit", file=sys.stderr)
sys.exit(3)
"""
# Python notices a SIGINT that arrives just before a sleep only after that sleep.
WAIT = [sys.executable, "-c", "import time\nprint('ready', flush=True)\nwhile True: time.sleep(0.05)"]

pytestmark = pytest.mark.skipif(not forked.is_enabled(), reason="programs are not forked here")


@pytest.fixture(scope="module", autouse=True)
def _initial_environment():
    """A variable that a library has set in an earlier test could rule out every fork."""
    with patch.dict(os.environ, ENVIRONMENT, clear=True):
        yield


def is_forked(**options):
    with forked.Popen([sys.executable, "-c", ""], **options) as process:
        return process.is_forked


def has_ended(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


@pytest.mark.parametrize(
    "arguments, variables",
    [
        (["-m", "describe"], {"OPENAI_API_KEY": "key", "PYTHONUNBUFFERED": "1", "PYTHONDONTWRITEBYTECODE": "1"}),
        (["-c", DESCRIBE], {"PYTHONPATH": f"{ROOT}:lib", "PYTHONUNBUFFERED": "", "PYTHONWARNINGS": "error"}),
        (["describe.py"], {"PYTHONIOENCODING": "utf-8", "PYTHONDONTWRITEBYTECODE": ""}),
    ],
    ids=["module", "code", "script"],
)
def test_a_forked_program_sees_what_a_new_interpreter_sees(tmp_path, arguments, variables):
    (tmp_path / "describe.py").write_text(DESCRIBE)
    command = [sys.executable, *arguments, "an argument"]
    with (tmp_path / "passed").open("w") as passed:
        options = {"cwd": tmp_path, "env": os.environ | variables, "pass_fds": [passed.fileno()]}
        assert is_forked(**options)
        cold, warm = (
            run(command, input="text", capture_output=True, text=True, **options)
            for run in (subprocess.run, forked.run)
        )
    assert (warm.returncode, warm.stderr) == (cold.returncode, cold.stderr) == (3, "at exit\n")
    assert json.loads(warm.stdout) == json.loads(cold.stdout)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_a_signal_to_its_group_ends_it_with_that_signal(number):
    with forked.Popen(WAIT, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True) as process:
        assert process.is_forked
        process.stdout.readline()
        os.killpg(process.pid, number)
    assert process.returncode == -number


def test_a_program_that_times_out_is_killed():
    with pytest.raises(subprocess.TimeoutExpired):
        forked.run(WAIT, capture_output=True, timeout=0.01)


@pytest.mark.parametrize("name", ["PYTHONHASHSEED", "SSL_CERT_FILE", "TZ", "AIOHTTP_NO_EXTENSIONS"])
def test_a_variable_that_is_read_at_start_up_or_at_import_needs_a_new_interpreter(name):
    assert not is_forked(env=os.environ | {name: "1"})


@pytest.mark.parametrize("file", ["wsaios/__init__.py", "sitecustomize.py"])
def test_a_module_that_replaces_a_preloaded_one_needs_a_new_interpreter(tmp_path, file):
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).touch()
    assert not is_forked(env=os.environ | {"PYTHONPATH": str(tmp_path)})
    assert not is_forked(cwd=tmp_path)


@pytest.mark.cold_start
def test_the_marker_turns_forking_off():
    assert not is_forked()


def test_the_server_and_its_programs_end_with_a_test_process_that_is_killed():
    program = f"""
from tests.forking import forked
forked.enable()
forked.run({WAIT}, preload=("json",))
"""
    with subprocess.Popen([sys.executable, "-c", program], cwd=ROOT, stdout=subprocess.PIPE) as test_process:
        test_process.stdout.readline()
        children = psutil.Process(test_process.pid).children()
        test_process.kill()
    assert len(children) == 2
    until(lambda: all(has_ended(child.pid) for child in children))


def test_every_preloaded_module_exists():
    """The server skips a module that it cannot import, so a stale name would only cost time."""
    assert [name for name in {*forked.SERVICE_MODULES, *forked.WORKER_MODULES} if not find_spec(name)] == []
