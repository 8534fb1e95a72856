"""The law of callbacks: the commit that holds an end accepts one call that reports it, and no other call."""

from collections import Counter

import msgspec

from tests.simulation.red import Check, require
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Effects

URL = "https://example.org/ended"


class _Call(msgspec.Struct):
    """The arguments of a call; those of other tasks have no body."""

    body: str = ""


def body_of(arguments: bytes) -> str:
    """The message that a task is to send; nothing where it is another task."""
    return msgspec.json.decode(arguments, type=_Call).body


class Callbacks:
    """Compares what was owed with what was accepted, commit by commit."""

    def __init__(self) -> None:
        self.met: Counter[str] = Counter()
        self._batches: set[str] = set()

    def committed(self, effects: Effects) -> None:
        """A commit is durable."""
        commit = effects.commit
        bodies = (body_of(payload.data) for payload in commit.payloads)
        told = Counter(str(msgspec.json.decode(body)["data"]["id"]) for body in bodies if body)
        for name in [name for name in told if name.startswith("batch")]:
            self._batches.add(name)
            self.met["a batch calls back"] += told.pop(name)
        tasks = Counter(encode(outcome.id) for outcome in commit.ended if outcome.body.callback)
        runs = Counter(encode(run.id, "run") for run in effects.runs if run.callback)
        require(told == tasks + runs, Check.CALLBACKS, "{} ended, {} are told", tasks + runs, told)
        self.met["a task calls back"] += tasks.total()
        self.met["a run calls back"] += runs.total()
        for batch in effects.batches:
            called = "callback" not in batch.meta or encode(batch.id, "batch") in self._batches
            require(called, Check.CALLBACKS, "{} ended, and nobody is told", batch)
