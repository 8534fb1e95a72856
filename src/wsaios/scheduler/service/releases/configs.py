"""The stored versions of the configuration."""

from collections.abc import Awaitable, Callable
from typing import Any, Final

import msgspec

from wsaios.definitions.calls import check_integer
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.storage.config_version import ConfigVersion
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler.service.storage.records import RecordService

_COLLECTION: Final = "config_versions"


class ConfigService:
    """Stores and lists versions.

    Attributes:
        apply: Puts a document into force, given who asks and a note. The scheduler that runs the work sets it.
    """

    def __init__(self, records: RecordService) -> None:
        self._records = records
        self.apply: Callable[[dict[str, Any], str, str], Awaitable[ConfigVersion]] = _refuse

    async def versions(self, before: int = 0, limit: int = 100) -> list[ConfigVersion]:
        """Return up to `limit` versions with a number below `before` (0 for no bound), newest first."""
        after = _key(before) if before else ""
        page = await self._records.scan(_COLLECTION, "", after, check_integer("limit", limit, 1, 1000), descending=True)
        return [msgspec.json.decode(record.value, type=ConfigVersion) for record in page]

    async def store(self, version: ConfigVersion) -> None:
        """Store a version durably."""
        await self._records.write([RecordChange(_COLLECTION, _key(version.number), msgspec.json.encode(version))])


def _key(number: int) -> str:
    return f"{number:019}"


async def _refuse(*_: object) -> ConfigVersion:
    hint = "edit the file, which a scheduler reads when it starts"
    raise NotPossible("apply a configuration to", "this ledger", "not served by a running scheduler", hint)
