"""The message that a component emits when one of its stored facts changes."""

from collections.abc import Callable

import msgspec


class Change(msgspec.Struct, frozen=True):
    """The new value of one fact of a component: plain JSON that is never mutated, or None if the fact was deleted."""

    component: str
    key: str
    value: object | None


Sink = Callable[[Change], None]
