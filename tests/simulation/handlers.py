"""How the simulated handlers behave."""

from random import Random

import msgspec

from tests.doubles.script import ScriptedOutcome
from wsaios.kernel.ports.engine import Attempt, Work


class Tag(msgspec.Struct, frozen=True, omit_defaults=True):
    """What the arguments of every task say, so that a task found in the ledger tells who asked for it and how."""

    order: int = -1
    row: int = 0
    key: str = ""
    digest: str = ""
    batch: int = 0
    retried: bool = True


def tag_of(payload: bytes) -> Tag:
    """What arguments say; results that are handed on say it, too."""
    said = msgspec.json.decode(payload)
    return msgspec.convert(said[0][2] if isinstance(said, list) else said, Tag)


class Handlers:
    """Take some time, save a checkpoint now and then, may be stubborn; a result says which attempt it is from."""

    def __init__(self, injector: Random, longest_us: int) -> None:
        self._injector = injector
        self._longest_us = longest_us

    def __call__(self, work: Work, attempt: Attempt) -> ScriptedOutcome:
        injector = self._injector
        said = msgspec.json.encode((attempt.task, attempt.fence, tag_of(attempt.payload)))
        return ScriptedOutcome(
            takes_us=injector.randint(0, self._longest_us),
            result=said,
            stubborn=injector.random() < 0.1,
            fraction=injector.random() if injector.random() < 0.1 else None,
            saved=said if injector.random() < 0.1 else None,
        )
