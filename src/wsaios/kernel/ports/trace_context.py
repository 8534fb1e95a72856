"""Read and set the trace context of the running code.

It is OpenTelemetry's current span if the application has imported that library. This module never imports it.
"""

import sys
from collections.abc import Mapping, Sequence
from contextvars import ContextVar
from functools import lru_cache
from typing import Any, Final

from wsaios.kernel.monitoring.trace import TraceContext, parse_traceparent
from wsaios.kernel.ports.engine import Attempt

_CURRENT: Final[ContextVar[TraceContext | None]] = ContextVar("wsaios_trace", default=None)
# The unsampled rows of a batch all have the same value.
_parse: Final = lru_cache(maxsize=16)(parse_traceparent)


def current_trace() -> TraceContext | None:
    """Return the current span, if there is one."""
    # The attribute is missing while another thread imports the module.
    get_span = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    # Usually the context is empty, which is quicker to find out than that it has no span.
    if get_span is None or not sys.modules["opentelemetry.context"].get_current():
        return _CURRENT.get()
    if (span := get_span().get_span_context()).is_valid:
        return TraceContext(span.trace_id, span.span_id, span.trace_flags.sampled)
    return _CURRENT.get()


def continued(options: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the options of a submission with the current span as its ``traceparent``, unless it has one."""
    current = current_trace()
    if current is None or options.get("traceparent") is not None:
        return options
    return {**options, "traceparent": current.traceparent}


def enter_span(span: TraceContext) -> None:
    """Make `span` the current one. Nothing undoes this, so call it in a copy of the context variables."""
    _CURRENT.set(span)
    trace = sys.modules.get("opentelemetry.trace")
    if trace is not None and hasattr(trace, "use_span"):
        flags = trace.TraceFlags(int(span.sampled))
        parent = trace.NonRecordingSpan(trace.SpanContext(span.trace_id, span.span_id, True, flags))  # noqa: FBT003
        sys.modules["opentelemetry.context"].attach(trace.set_span_in_context(parent))


def enter_attempts(attempts: Sequence[Attempt]) -> None:
    """Enter the span of a call: that of its first sampled row, or else of its first row that has one."""
    chosen = None
    for attempt in attempts:
        if attempt.traceparent is not None and (span := _parse(attempt.traceparent)) is not None:
            chosen = span if span.sampled or chosen is None else chosen
            if span.sampled:
                break
    if chosen is not None:
        enter_span(chosen)
