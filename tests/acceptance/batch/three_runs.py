"""Three runs with two models share a folder, and are killed or run to their end in a seeded random order."""

import json
import random
import time
from collections import Counter
from contextlib import ExitStack
from threading import Condition, Event

MODELS = {"a": "gpt-6-luna", "b": "gpt-6.2-sol", "c": "gpt-6-luna"}
ROWS = 30
RUNNING = 2
TIMEOUT_S = 200


class HeldCalls:
    """Makes the provider hold every call until the test lets it be answered, or the block ends."""

    def __init__(self, service):
        self.asked = []
        self._held = []
        self._changed = Condition()
        self._is_open = False
        service.script = self._hold

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with self._changed:
            self._is_open = True
            for _, answer in self._held:
                answer.set()

    def answer_until(self, condition, first=""):
        """Answer one call at a time, preferring the prompts that start with `first`."""
        until_s = time.monotonic() + TIMEOUT_S
        while not condition():
            assert time.monotonic() < until_s, self.asked
            with self._changed:
                self._changed.wait_for(lambda: any(prompt.startswith(first) for prompt, _ in self._held), 0.1)
                self._held.sort(key=lambda each: not each[0].startswith(first))
                if self._held:
                    self._held.pop(0)[1].set()

    def wait_for(self, count):
        with self._changed:
            assert self._changed.wait_for(lambda: len(self.asked) >= count, TIMEOUT_S), self.asked

    def count(self, name):
        return sum(prompt.startswith(name) for prompt in self.asked)

    def _hold(self, request):
        prompt, answer = request.body["messages"][-1]["content"], Event()
        with self._changed:
            self.asked.append(prompt)
            self._held.append((prompt, answer))
            self._changed.notify_all()
            if self._is_open:
                return
        answer.wait()


def texts(name, rows=ROWS):
    return [f"{name} {row}" for row in range(rows)]


def command(folder, name, model, *options, rows=ROWS):
    """Write the input of a run, and return its arguments."""
    (folder / f"{name}.csv").write_text("\n".join(["text", *texts(name, rows)]))
    return ("batch", "run", f"{name}.csv", "--model", model, "--prompt", "{text}", "--out", f"{name}.jsonl", *options)


def results(folder, name):
    return [json.loads(line)["result"] for line in (folder / f"{name}.jsonl").read_bytes().splitlines()]


def check_three_runs(folder, service, started, seed):
    """`started(*arguments)` is a context in which the command `wsaios` runs as a `Program`."""
    rng = random.Random(seed)
    commands = {name: command(folder, name, model, "--running", str(RUNNING)) for name, model in MODELS.items()}
    runs, kills = {}, 0
    with ExitStack() as stack, HeldCalls(service) as calls:
        for name in rng.sample(sorted(MODELS), 3):
            runs[name] = stack.enter_context(started(*commands[name]))
            if len(runs) == 1:
                calls.wait_for(1)
            else:
                runs[name].wait_for("joined")
        for name in rng.sample(sorted(runs), 3):
            _let_all_advance(calls, runs)
            run = runs.pop(name)
            if rng.random() < 0.5:
                run.kill()
                kills += 1
            else:
                calls.answer_until(lambda run=run: run.process.poll() is not None, name)
                assert run.finish() == 0, run.output
    for name in MODELS:
        with started(*commands[name]) as run:
            assert run.finish() == 0, run.output
        assert results(folder, name) == [text.upper() for text in texts(name)]
    assert {(each.body["messages"][-1]["content"][0], each.body["model"]) for each in service.requests} == {
        *MODELS.items()
    }
    again = Counter(calls.asked) - Counter(text for name in MODELS for text in texts(name))
    assert again.total() <= kills * RUNNING * len(set(MODELS.values())), again
    assert not list(folder.glob("wsaios.db.*.lock"))


def _let_all_advance(calls, runs):
    """Return once each run has ended, or has made more calls than can be in flight."""
    for name, run in runs.items():
        goal = calls.count(name) + 2 * RUNNING + 1
        calls.answer_until(lambda n=name, r=run, g=goal: calls.count(n) >= g or r.process.poll() is not None, name)
        assert run.process.poll() in {None, 0}, run.output
