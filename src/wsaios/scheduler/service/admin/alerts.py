"""Read the alerts that the leader keeps as records."""

from typing import Final

import msgspec

from wsaios.definitions.calls import check_integer
from wsaios.kernel.monitoring.alert import Alert, AlertList
from wsaios.scheduler.service.storage.records import RecordService

ALERTS: Final = "alerts"
FIRING: Final = "firing/"
RESOLVED: Final = "resolved/"
_MAX_LISTED: Final = 1000
_decode_alert: Final = msgspec.json.Decoder(Alert).decode


async def list_alerts(records: RecordService, limit: int) -> AlertList:
    """Return the firing alerts, and up to `limit` resolved ones."""
    check_integer("limit", limit, 1, _MAX_LISTED)
    active = await firing_alerts(records)
    history = await _scan(records, RESOLVED, limit)
    # An alert may have resolved between the two reads.
    resolved = {alert.id for alert in history}
    return AlertList([alert for alert in active if alert.id not in resolved], history)


async def firing_alerts(records: RecordService) -> list[Alert]:
    """Return the firing alerts, newest first."""
    return await _scan(records, FIRING, _MAX_LISTED)


async def _scan(records: RecordService, prefix: str, limit: int) -> list[Alert]:
    return [_decode_alert(record.value) for record in await records.scan(ALERTS, prefix, "", limit, descending=True)]
