"""The fields that tie a log record to the task and the span in which it was written."""

from contextvars import ContextVar
from typing import Any, Final

from wsaios.engines.local.slot_release import CALL
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.trace_context import current_trace
from wsaios.kernel.tasks.task_names import NAMED_IN_ARGUMENTS, task_name

RELAYED: Final[ContextVar[dict[str, Any] | None]] = ContextVar("wsaios_relayed", default=None)
"""The fields of the worker process's record that this thread is logging."""


def log_fields() -> dict[str, Any]:
    """Describe the running code. In a batched handler, the task is that of the call's first row."""
    if (relayed := RELAYED.get()) is not None:
        return relayed
    fields: dict[str, Any] = {}
    if (span := current_trace()) is not None:
        fields |= {"trace_id": f"{span.trace_id:032x}", "span_id": f"{span.span_id:016x}"}
    if (call := CALL.get()) is not None:
        first = call[1].attempts[0]
        fields |= {"task": encode(first.task), "tenant": first.tenant}
        fields |= {"handler": call[1].work.handler, "attempt": first.number}
        if call[1].work.handler in NAMED_IN_ARGUMENTS:
            fields["task_name"] = task_name(call[1].work.handler, first.payload)
    return fields
