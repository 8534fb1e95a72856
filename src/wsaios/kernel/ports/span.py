"""A finished span, independent of the library that exports it."""

from collections.abc import Callable
from typing import Literal

import msgspec

from wsaios.kernel.monitoring.trace import TraceContext

Attributes = dict[str, str | int | float | list[str]]


class Span(msgspec.Struct):
    """A finished span. `error` is the kind of its failure: messages can quote prompts, so they are never exported."""

    name: str
    context: TraceContext
    parent: TraceContext
    start_us: int
    end_us: int
    attributes: Attributes = {}
    error: str | None = None
    kind: Literal["INTERNAL", "CLIENT", "CONSUMER"] = "INTERNAL"


Emit = Callable[[Span], None]
