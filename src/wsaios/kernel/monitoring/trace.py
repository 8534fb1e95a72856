"""W3C trace contexts. Source: https://www.w3.org/TR/trace-context/, section 3.2."""

import re
from hashlib import blake2b
from typing import Final, NamedTuple

_TRACEPARENT: Final = re.compile(r"(?!ff)([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?")


class TraceContext(NamedTuple):
    """A span of a trace. A `span_id` of 0 stands for the trace itself, as the parent of its root span."""

    trace_id: int
    span_id: int
    sampled: bool

    @property
    def traceparent(self) -> str:
        """The value of the ``traceparent`` header."""
        return f"00-{self.trace_id:032x}-{self.span_id:016x}-{self.sampled:02x}"

    def child(self, key: str) -> TraceContext:
        """Return a span of the same trace. Its id depends only on the trace and `key`, so any process can name it."""
        return TraceContext(self.trace_id, _digest(f"{self.trace_id} {key}", 8), self.sampled)


def new_trace(key: str) -> TraceContext:
    """Return a sampled trace whose id depends only on `key`."""
    return TraceContext(_digest(key, 16), 0, sampled=True)


def parse_traceparent(text: str | None) -> TraceContext | None:
    """Return the context in a ``traceparent``, or None if it is invalid. The standard says to ignore such a value."""
    match = _TRACEPARENT.fullmatch(text) if text else None
    if match is None or (match[1] == "00" and match[5]):
        return None
    trace_id = int(match[2], 16)
    span_id = int(match[3], 16)
    return TraceContext(trace_id, span_id, bool(int(match[4], 16) & 1)) if trace_id and span_id else None


def _digest(key: str, size_bytes: int) -> int:
    return int.from_bytes(blake2b(key.encode(), digest_size=size_bytes).digest()) or 1
