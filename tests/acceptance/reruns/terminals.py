"""Terminals in one folder, each with its own provider and key, whose commands run in processes of their own."""

import json
import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from itertools import count
from threading import Event, Lock

from tests.acceptance.model_service import Reply, chat, error, model_service
from tests.forking import forked
from tests.polling import until
from wsaios import Client

RUNNING = 2
COST = 0.01
"""What one call costs."""
TIMEOUT_S = 120
_numbers = count()


def declare(folder, model="small"):
    """Declare the model ``chat``, on the server that each terminal's environment names."""
    settings = f'model = "{model}"\nrunning = {RUNNING}\nonline_reserved = 0\nprice = {{input = 1000, output = 0}}\n'
    (folder / "wsaios.toml").write_text(f"[models.chat]\n{settings}")


def answer(prompt, model="small"):
    return f"{model} says {prompt}"


class Started:
    """A running command."""

    def __init__(self, words, folder, environment):
        self._output = folder / f"command-{next(_numbers)}"
        command = [sys.executable, "-m", "wsaios", *words]
        with self._output.with_suffix(".out").open("ab") as out, self._output.with_suffix(".err").open("ab") as err:
            streams = {"stdin": subprocess.DEVNULL, "stdout": out, "stderr": err}
            self.process = forked.Popen(command, cwd=folder, env=environment, **streams)

    @property
    def out(self):
        return self._output.with_suffix(".out").read_text()

    @property
    def err(self):
        return self._output.with_suffix(".err").read_text()

    @property
    def json(self):
        return json.loads(self.out)

    def wait_for(self, text):
        """Wait until the command has printed this."""
        until(lambda: text in self.out + self.err or self.process.poll() is not None)
        assert text in self.out + self.err, self.out + self.err

    def send(self, number):
        os.kill(self.process.pid, number)

    def end(self, *statuses):
        """Wait for the end, check that the exit status is one of these or else 0, and return the command."""
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(TIMEOUT_S)
        assert self.process.returncode in (statuses or (0,)), self.out + self.err
        return self


class Terminal:
    """A terminal and its provider. A prompt with ``HOLD`` waits for `gate`, and one with ``FAIL`` is refused.

    Attributes:
        bought: The prompts that the provider has billed, in order.
        keys: The keys that it has been sent.
    """

    def __init__(self, name, folder, url, service):
        self.name = name
        self.folder = folder
        self.url = url
        self.bought = []
        self.keys = set()
        self.gate = Event()
        self.started = []
        self._lock = Lock()
        self._at_call = {}
        inherited = {key: value for key, value in os.environ.items() if not key.startswith(("WSAIOS_", "OPENAI_"))}
        own = {"OPENAI_BASE_URL": service.url, "OPENAI_API_KEY": f"key-{name}", "WSAIOS_LEDGER": url}
        self.environment = inherited | own | {"no_proxy": "127.0.0.1"}
        service.script = self._reply

    def start(self, *words):
        self.started.append(Started(words, self.folder, self.environment))
        return self.started[-1]

    def run(self, *words, status=0):
        return self.start(*words).end(status)

    def stopped_at_call(self, calls, number, *words):
        """Start a command, and send it a signal before the provider answers its call with this number."""
        with self._lock:
            command = self.start(*words)
            self._at_call = {len(self.bought) + calls: lambda: command.send(number)}
        command.end(0, 128 + number, -number)
        self._at_call = {}
        return command

    @contextmanager
    def serving(self):
        service = self.start("serve", "--port", "0")
        service.wait_for("serving")
        yield service
        service.send(signal.SIGTERM)
        service.end()

    def client(self):
        return Client(self.url)

    def _reply(self, request):
        prompt = request.body["messages"][-1]["content"]
        if "FAIL" in prompt:
            return error(400, "this prompt is refused")
        with self._lock:
            self.bought.append(prompt)
            self.keys.add(request.headers["authorization"].removeprefix("Bearer "))
            self._at_call.pop(len(self.bought), lambda: None)()
        if "HOLD" in prompt:
            self.gate.wait(TIMEOUT_S)
        usage = {"prompt_tokens": 10, "completion_tokens": 5}
        return Reply(200, chat(answer(prompt, request.body["model"])).body | {"usage": usage})


@contextmanager
def two_terminals(folder, url=None):
    """Yield two terminals that share a folder and a ledger. Their commands are killed when the block ends."""
    url = url or f"sqlite:///{folder}/work.db"
    declare(folder)
    with model_service() as first, model_service() as second:
        terminals = Terminal("left", folder, url, first), Terminal("right", folder, url, second)
        try:
            yield terminals
        finally:
            for terminal in terminals:
                terminal.gate.set()
                for command in terminal.started:
                    command.process.kill()
                    command.process.wait()
