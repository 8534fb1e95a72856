"""What users write to name things: ids or handles of tasks, batches and runs, rows, and what a verb is meant for."""

import getpass
import os
from collections.abc import AsyncIterable, Iterable, Mapping
from typing import Any, Protocol

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ids import decode
from wsaios.ports.events import Scope

Rows = Iterable[Mapping[str, object]] | AsyncIterable[Mapping[str, object]]


class Handle(Protocol):
    """A `Task`, `Batch` or `Run`, accepted in place of its id."""

    @property
    def id(self) -> str:
        """The id."""


def number_of(text: object, kind: Any = "task") -> int:
    """The number inside an id, or of a handle.

    Raises:
        InvalidInput: it is not an id of that kind.
    """
    try:
        return decode(str(getattr(text, "id", text)), kind)
    except ValueError as error:
        raise InvalidInput(f"{kind} id", str(error)) from error


def scope_of(target: object) -> Scope:
    """What a verb is meant for: a task, batch or run id (or handle), ``"lane:NAME"`` or ``"all"``.

    Raises:
        InvalidInput: it is none of these.
    """
    text = str(getattr(target, "id", target))
    if text == "all":
        return Scope("all")
    if text.startswith("lane:"):
        return Scope("lane", name=text.removeprefix("lane:"))
    kind: Any = next((each for each in ("batch", "run") if text.startswith(f"{each}_")), "task")
    return Scope(kind, number_of(text, kind))


def user() -> str:
    """The name of who runs this program, or the number where there is no name, as in many containers."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # KeyError: before Python 3.13
        return f"uid {os.getuid()}"
