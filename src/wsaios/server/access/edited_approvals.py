"""Log both values of an argument that an approver has edited, in a way that an erasure can undo."""

from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from wsaios.kernel.functions.durable import prefix_of
from wsaios.kernel.functions.tool_approvals import edits_in, shown_call
from wsaios.kernel.storage.chunks import tenant_key
from wsaios.kernel.storage.record import AUDITED_VALUES, RecordChange
from wsaios.scheduler import requests
from wsaios.server.access.audit import AuditEntry

_MAX_WAITS: Final = 1000
_MAX_VALUE_CHARS: Final = 200


class EditedCall(NamedTuple):
    """The edits in the answer to an approval of a task, as in ``amount: 400 -> 40``."""

    tenant: str
    task: int
    summary: str

    def audit_records(self, plain: list[RecordChange]) -> list[RecordChange]:
        """Return the records of an audit entry with the edits added, and the one with which an erasure removes them."""
        entry = msgspec.json.decode(plain[0].value or b"", type=AuditEntry)
        value = msgspec.json.encode(replace(entry, target=f"{entry.target} edited {self.summary}"))
        key = tenant_key(self.tenant, prefix_of(self.task) + entry.id)
        undo = RecordChange(AUDITED_VALUES, key, msgspec.msgpack.encode(plain))
        return [*(replace(record, value=value) for record in plain), undo]


async def edited_call(ask: Callable[[Any], Awaitable[Any]], request: requests.SignalTask) -> EditedCall | None:
    """Return the edits in an event, or None if it has none."""
    edits = edits_in(request.data)
    if not edits:
        return None
    tenant = (await ask(requests.StatusOf(request.task))).tenant
    originals: dict[str, Any] = {}
    for wait in await ask(requests.ListWaits(tenant, "", _MAX_WAITS, request.task)):
        if request.event in {wait.event, wait.step} and (
            call := shown_call(wait.event, msgspec.json.encode(wait.show))
        ):
            originals = call.editable
    changes = [f"{name}: {_brief(originals[name])} -> {_brief(edits[name])}" for name in originals if name in edits]
    return EditedCall(tenant, request.task, ", ".join(changes)) if changes else None


def _brief(value: object) -> str:
    text = msgspec.json.encode(value).decode()
    return text if len(text) <= _MAX_VALUE_CHARS else f"{text[:_MAX_VALUE_CHARS]}…"
