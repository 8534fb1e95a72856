"""The parsers of time zones and conditions with which schedulers and clients check triggers."""

from typing import Final
from zoneinfo import ZoneInfo

from wsaios.kernel.workflows.trigger import TriggerParsers
from wsaios.scheduler.expressions import Cel

TRIGGER_PARSERS: Final = TriggerParsers(ZoneInfo, Cel())
