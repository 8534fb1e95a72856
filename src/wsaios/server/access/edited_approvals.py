"""Describe the arguments that an approver has edited, with both values, for the audit log."""

from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.functions.tool_approvals import edits_in, shown_call
from wsaios.scheduler import requests

_MAX_WAITS: Final = 1000
_MAX_VALUE_CHARS: Final = 200


class EditedCall(NamedTuple):
    """The edits in the answer to an approval of a task, as in ``amount: 400 -> 40``."""

    tenant: str
    task: int
    summary: str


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
