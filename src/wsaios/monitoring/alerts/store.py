"""Keep alerts, and the state of the response to them, as records."""

from collections.abc import Iterable
from typing import Final

import msgspec

from wsaios.kernel.monitoring.alert import Alert
from wsaios.kernel.storage.record import RecordChange
from wsaios.monitoring.alerts.degrading import Degraded
from wsaios.monitoring.alerts.scaling import Scaled
from wsaios.scheduler.service.admin.alerts import ALERTS, FIRING, RESOLVED, firing_alerts
from wsaios.scheduler.service.storage.records import RecordService

FIRING_S: Final = 3600.0
"""How long a firing alert is listed unless it is written again. That ends it if no later leader runs alerts."""
_RESPONSE: Final = "response"
_encode: Final = msgspec.json.encode


class Response(msgspec.Struct):
    """What the scheduler has yet to undo, with the alerts that caused it. This record does not expire."""

    alerts: list[Alert] = []
    scaled: dict[str, Scaled] = {}
    degraded: Degraded | None = None


async def load(records: RecordService) -> Response:
    """Return what the previous leader left, with all firing alerts."""
    stored = await records.get(ALERTS, [_RESPONSE])
    response = msgspec.json.decode(stored[0].value, type=Response) if stored else Response()
    response.alerts += await firing_alerts(records)
    return response


def changes_of(alerts: Iterable[Alert], response: Response, now_s: float, keep_s: float) -> list[RecordChange]:
    """Return the changes that store these alerts and the response."""
    changes = [RecordChange(ALERTS, _RESPONSE, None if response == Response() else _encode(response))]
    for alert in alerts:
        prefix, lasts_s = (FIRING, FIRING_S) if alert.state == "firing" else (RESOLVED, keep_s)
        changes.append(RecordChange(ALERTS, prefix + alert.id, _encode(alert), int((now_s + lasts_s) * 1e6)))
        if prefix == RESOLVED:
            changes.append(RecordChange(ALERTS, FIRING + alert.id, None))
    return changes
