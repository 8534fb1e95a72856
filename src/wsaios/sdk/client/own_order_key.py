"""Refuse a handler's own order key in a submission that reaches the scheduler without naming the handler's call."""

from collections.abc import Mapping
from typing import Any

from wsaios.engines.local.slot_release import CALL
from wsaios.kernel.tasks.order_keys import own_key_error
from wsaios.kernel.tasks.task import DEFAULT_TENANT, effective_order_key


def refuse_own_order_key(options: Mapping[str, Any], defaults: Mapping[str, Any] | None) -> None:
    """Raise `InvalidInput` if the current call holds the order key in these options, or in the handler's defaults."""
    call = CALL.get()
    if call is None or call[1].closed:
        return
    key = effective_order_key(options.get("order_key"), defaults)
    tenant = options.get("tenant") or DEFAULT_TENANT
    for attempt in call[1].attempts:
        if attempt.order_key and (attempt.tenant, attempt.order_key) == (tenant, key):
            raise own_key_error(attempt.task, attempt.order_key)
