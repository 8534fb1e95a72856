"""Terminals in one folder, each with its own provider and key, whose commands run in processes of their own."""

import json
import multiprocessing
import os
import signal
import sys
from contextlib import contextmanager
from itertools import count
from threading import Event, Lock

from tests.acceptance.model_service import Reply, chat, error, model_service
from tests.polling import until
from wsaios import Client
from wsaios.cli import main

RUNNING = 2
COST = 0.01
"""What one call costs."""
TIMEOUT_S = 120
PROCESSES = multiprocessing.get_context("forkserver")
_PRELOADED = ("wsaios.cli.batch.run", "wsaios.cli.workflow.follow", "wsaios.cli.workflow.repeat", "wsaios.server.run")
PROCESSES.set_forkserver_preload(
    ["tests.acceptance.reruns.front_ends", __name__, "wsaios.sdk.map_function", *_PRELOADED]
)
_numbers = count()


def declare(folder, model="small"):
    """Declare the model ``chat``, on the server that each terminal's environment names."""
    settings = f'model = "{model}"\nrunning = {RUNNING}\nonline_reserved = 0\nprice = {{input = 1000, output = 0}}\n'
    (folder / "wsaios.toml").write_text(f"[models.chat]\n{settings}")


def answer(prompt, model="small"):
    return f"{model} says {prompt}"


def _run_in_child(words, folder, environment, output):
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for descriptor, suffix in ((1, ".out"), (2, ".err")):
        os.dup2(os.open(output.with_suffix(suffix), os.O_WRONLY | os.O_APPEND), descriptor)
    sys.argv = ["wsaios", *words]
    main()


class Started:
    """A running command."""

    def __init__(self, words, folder, environment):
        self._output = folder / f"command-{next(_numbers)}"
        for suffix in (".out", ".err"):
            self._output.with_suffix(suffix).touch()
        self.process = PROCESSES.Process(target=_run_in_child, args=(words, folder, environment, self._output))
        self.process.start()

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
        until(lambda: text in self.out + self.err or not self.process.is_alive())
        assert text in self.out + self.err, self.out + self.err

    def send(self, number):
        os.kill(self.process.pid, number)

    def end(self, *statuses):
        """Wait for the end, check that the exit status is one of these or else 0, and return the command."""
        self.process.join(TIMEOUT_S)
        assert self.process.exitcode in (statuses or (0,)), self.out + self.err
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
                    command.process.join()
