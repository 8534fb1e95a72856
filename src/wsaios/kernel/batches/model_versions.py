"""The versions of the models whose answers a batch has. They are stored in the batch's metadata."""

from collections.abc import Iterable
from datetime import date, timedelta
from typing import Final

import msgspec

from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.costs.usage import DAY_US
from wsaios.kernel.storage.batch_meta import Meta

_MAX_VERSIONS: Final = 50
_EPOCH: Final = date(1970, 1, 1)


class ModelVersion(msgspec.Struct, frozen=True):
    """A model's name as its provider returned it, and the UTC days of its first and last answer, reused or not."""

    version: str
    first_day: date
    last_day: date

    def __str__(self) -> str:
        days = f"on {self.last_day}" if self.first_day == self.last_day else f"from {self.first_day} to {self.last_day}"
        return f"{self.version}, answered {days}"


def note_version(meta: Meta, origin: Origin, now_us: int) -> bool:
    """Record the version that gave an answer, and return whether that changed the metadata."""
    day = origin.day or now_us // DAY_US
    known = meta.get("model_versions_by_day", {})
    days = known.get(origin.version, [])
    if (days and days[0] <= day <= days[1]) or (not days and len(known) >= _MAX_VERSIONS):
        return False
    meta["model_versions_by_day"] = known | {origin.version: [min([day, *days]), max([day, *days])]}
    return True


def versions_in(meta: Meta) -> tuple[ModelVersion, ...]:
    """Return the versions that a batch has recorded."""
    versions = sorted(meta.get("model_versions_by_day", {}).items())
    return tuple(ModelVersion(name, *(_EPOCH + timedelta(day) for day in days)) for name, days in versions)


def merged(*batches: Iterable[ModelVersion]) -> tuple[ModelVersion, ...]:
    """Return the versions of several batches, each once."""
    days: dict[str, list[date]] = {}
    for versions in batches:
        for seen in versions:
            days.setdefault(seen.version, []).extend((seen.first_day, seen.last_day))
    return tuple(ModelVersion(name, min(seen_days), max(seen_days)) for name, seen_days in days.items())
