"""Notice that the items of a loop have moved to other repetitions of its step."""

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from hashlib import blake2b
from typing import Final

import msgspec

from wsaios.kernel.codec.library_values import to_builtin
from wsaios.kernel.durable import StepRecord


def _stand_in(value: object) -> object:
    with suppress(Exception):
        return to_builtin(value)
    return type(value).__name__


_encode: Final = msgspec.json.Encoder(enc_hook=_stand_in, order="deterministic").encode


def digest_of(arguments: Iterable[object], task_id: str) -> str:
    """Return a hash of a step's arguments. Its idempotency keys are left out, because they do not move with an item."""
    digest = blake2b(digest_size=8)
    for value in arguments:
        if not (isinstance(value, str) and value.startswith(task_id)):
            with suppress(Exception):  # arguments need not be JSON
                digest.update(_encode(value) + b",")
    return digest.hexdigest()


class Loops:
    """Compares the arguments of steps with those that were stored for other repetitions of their name."""

    def __init__(self, stored: Iterable[StepRecord]) -> None:
        self._ahead = Counter(_item(step.name, step.arguments) for step in stored if step.arguments)
        self._displaced: set[tuple[str, str]] = set()

    def has_shifted(self, name: str, arguments: str, stored: StepRecord | None) -> bool:
        """Return whether the step `name` now has the arguments that another repetition had, and no longer has."""
        before = "" if stored is None else stored.arguments
        if before:
            self._ahead[_item(name, before)] -= 1
        if not arguments or arguments == before:
            return False
        if before:
            self._displaced.add(_item(name, before))
        item = _item(name, arguments)
        return item in self._displaced or (bool(before) and self._ahead[item] > 0)


def _item(name: str, arguments: str) -> tuple[str, str]:
    base, mark, number = name.rpartition("#")
    return base if mark and number.isdigit() else name, arguments
