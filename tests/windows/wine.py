"""Run Windows programs in the environment that tools/wine.sh has built."""

import json
import os
import re
import select
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Condition, Event, Thread

from tests.forking import forked

FOLDER_VARIABLE = "WINE_FOLDER"
PROGRAMS = Path(__file__).parent / "programs"
CODE_PAGE = "cp1252"
TIMEOUT_S = 240
_CTRL_C = "ctrl-c"


def windows_path(path):
    """Return a Linux path as programs under Wine know it."""
    return "Z:" + str(path).replace("/", "\\")


class Program:
    """A running program. Its streams are pipes, because under Wine Python cannot write to a Linux file."""

    def __init__(self, process):
        self.process = process
        self.written = {process.stdout: b"", process.stderr: b""}
        self._ended = False
        self._changed = Condition()
        self._reader = Thread(target=self._read, daemon=True)
        self._reader.start()

    @property
    def output(self):
        """The complete lines of stderr and then of stdout, or all that they hold once the program has ended."""
        with self._changed:
            streams = (self.written[self.process.stderr], self.written[self.process.stdout])
            shown = streams if self._ended else (each[: each.rfind(b"\n") + 1] for each in streams)
            return b"".join(shown).decode(CODE_PAGE, "replace")

    def wait_for(self, pattern):
        """Return the first match in the output, once there is one."""
        with self._changed:
            self._changed.wait_for(lambda: self._ended or re.search(pattern, self.output), TIMEOUT_S)
        found = re.search(pattern, self.output)
        assert found, self.output
        return found

    def wait_until(self, event):
        """Wait for an event that the program causes, and fail if it ends first."""
        while not event.wait(0.1):
            assert self.process.poll() is None, self.output

    def press_enter(self):
        self.process.stdin.write(b"\n")
        self.process.stdin.flush()

    def finish(self):
        """Wait for the end, and return the exit status."""
        status = self.process.wait(TIMEOUT_S)
        self._reader.join(TIMEOUT_S)
        assert self._ended, "a process that the program started still holds its stdout"
        return status

    def kill(self):
        self.process.kill()
        self.finish()

    def _read(self):
        # A program that starts Wine's services passes its stderr on to them, so only stdout shows the end.
        pipes = set(self.written)
        while ready := select.select(pipes, [], [], None if self.process.stdout in pipes else 0)[0]:
            for pipe in ready:
                if not (chunk := os.read(pipe.fileno(), 65536)):
                    pipes.remove(pipe)
                with self._changed:
                    self.written[pipe] += chunk
                    self._changed.notify_all()
        with self._changed:
            self._ended = True
            self._changed.notify_all()


@contextmanager
def running_program(command, folder, variables):
    """Start a program, and kill it when the block ends."""
    pipe = subprocess.PIPE
    with forked.Popen(command, cwd=folder, env=variables, stdin=pipe, stdout=pipe, stderr=pipe) as process:
        program = Program(process)
        try:
            yield program
        finally:
            with suppress(subprocess.TimeoutExpired):
                program.kill()


class Windows:
    """Runs programs in `folder`, with the installed wheel and none of this machine's settings for Python."""

    def __init__(self, folder, variables):
        self.folder = folder
        foreign = ("WSAIOS_", "PYTHON", "OPENAI_", "ANTHROPIC_")
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(foreign)}
        self.variables = inherited | {"NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1"} | variables
        self._launcher = Path(os.environ[FOLDER_VARIABLE]).absolute() / "run"

    def write(self, name, text):
        (self.folder / name).write_text(text, encoding="utf-8", newline="\r\n")

    def lines(self, name):
        """Return the values of a JSON Lines file."""
        return [json.loads(line) for line in (self.folder / name).read_bytes().splitlines()]

    def run(self, *command, status=0):
        """Run a program to its end. Its `stdout` and `stderr` are decoded from the code page."""
        return self._run([self._launcher, *command], self.folder, CODE_PAGE, status)

    def json(self, *command, status=0):
        """Run a `wsaios` command with ``--json``, and return what it prints."""
        return json.loads(self.run("wsaios", *command, "--json", status=status).stdout.encode(CODE_PAGE))

    def script(self, name, *arguments):
        """Run one of `PROGRAMS`, and return the JSON on its last line."""
        return json.loads(self.run("python", windows_path(PROGRAMS / name), *arguments).stdout.splitlines()[-1])

    def on_linux(self, folder, *arguments):
        """Run Linux's Python in another folder, with the same provider."""
        return self._run([sys.executable, *arguments], folder, "utf-8", 0)

    def started(self, *command):
        """Start a Windows program, and kill it when the block ends."""
        return running_program([self._launcher, *command], self.folder, self.variables | {"PYTHONUNBUFFERED": "1"})

    def interruptible(self, *arguments):
        """Start Python with a script or ``-m MODULE``, so that `press_ctrl_c` reaches it."""
        return self.started("python", windows_path(PROGRAMS / "with_ctrl_c.py"), _CTRL_C, *arguments)

    def press_ctrl_c(self):
        (self.folder / _CTRL_C).touch()

    @contextmanager
    def holding(self, name):
        """Hold a file open in another process, which lets others only read it, as Excel does."""
        with self.started("python", windows_path(PROGRAMS / "hold_open.py"), name) as program:
            program.wait_for("holding")
            yield
            program.process.stdin.close()
            assert program.finish() == 0, program.output

    def _run(self, command, folder, encoding, status):
        with running_program(command, folder, self.variables) as program:
            program.process.stdin.close()
            returned = program.finish()
        stdout, stderr = (each.decode(encoding).replace("\r\n", "\n") for each in program.written.values())
        done = subprocess.CompletedProcess(command, returned, stdout, stderr)
        assert done.returncode == status, done.stdout + done.stderr
        assert "Traceback" not in done.stderr, done.stderr
        return done


class Gate:
    """Makes the provider hold each call whose prompt has `word`, until `open` or the end of the block."""

    def __init__(self, service, word):
        self.reached, self._open = Event(), Event()
        self._word = word
        service.script = self._hold

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.open()

    def open(self):
        self._open.set()

    def _hold(self, request):
        if self._word in request.body["messages"][-1]["content"]:
            self.reached.set()
            self._open.wait()
