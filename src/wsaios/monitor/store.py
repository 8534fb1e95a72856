"""Keep alerts, and the state of the response to them, as records."""

from collections.abc import Iterable
from typing import Final

import msgspec

from wsaios.kernel.alert import Alert, AlertList
from wsaios.kernel.record import RecordChange
from wsaios.monitor.degrading import Degraded
from wsaios.monitor.scaling import Scaled
from wsaios.planning.calls import check_integer
from wsaios.scheduler.service.records import RecordService

ALERTS: Final = "alerts"
FIRING_S: Final = 3600.0
"""How long a firing alert is listed unless it is written again. That ends it if no later leader runs alerts."""
_FIRING: Final = "firing/"
_RESOLVED: Final = "resolved/"
_RESPONSE: Final = "response"
_MAX_LISTED: Final = 1000
_encode: Final = msgspec.json.encode
_decode_alert: Final = msgspec.json.Decoder(Alert).decode


class Response(msgspec.Struct):
    """What the scheduler has yet to undo, with the alerts that caused it. This record does not expire."""

    alerts: list[Alert] = []
    scaled: dict[str, Scaled] = {}
    degraded: Degraded | None = None


async def list_alerts(records: RecordService, limit: int) -> AlertList:
    """Return the firing alerts, and up to `limit` resolved ones."""
    check_integer("limit", limit, 1, _MAX_LISTED)
    active = await _scan(records, _FIRING, _MAX_LISTED)
    history = await _scan(records, _RESOLVED, limit)
    # An alert may have resolved between the two reads.
    resolved = {alert.id for alert in history}
    return AlertList([alert for alert in active if alert.id not in resolved], history)


async def load(records: RecordService) -> Response:
    """Return what the previous leader left, with all firing alerts."""
    found = await records.get(ALERTS, [_RESPONSE])
    response = msgspec.json.decode(found[0].value, type=Response) if found else Response()
    response.alerts += await _scan(records, _FIRING, _MAX_LISTED)
    return response


def changes_of(alerts: Iterable[Alert], response: Response, now_s: float, keep_s: float) -> list[RecordChange]:
    """Return the changes that store these alerts and the response."""
    changes = [RecordChange(ALERTS, _RESPONSE, None if response == Response() else _encode(response))]
    for alert in alerts:
        prefix, lasts_s = (_FIRING, FIRING_S) if alert.state == "firing" else (_RESOLVED, keep_s)
        changes.append(RecordChange(ALERTS, prefix + alert.id, _encode(alert), int((now_s + lasts_s) * 1e6)))
        if prefix == _RESOLVED:
            changes.append(RecordChange(ALERTS, _FIRING + alert.id, None))
    return changes


async def _scan(records: RecordService, prefix: str, limit: int) -> list[Alert]:
    return [_decode_alert(each.value) for each in await records.scan(ALERTS, prefix, "", limit, descending=True)]
