"""A configuration that was in force, with who made it and when."""

from datetime import datetime
from typing import Any, Literal

import msgspec

Source = Literal["file", "etcd", "command"]


class ConfigVersion(msgspec.Struct, frozen=True):
    """One version of the configuration. Versions are numbered from 1.

    Attributes:
        document: The tables, without their secrets.
        changed: The paths of the keys that differ from the previous version.
        needs_restart: The paths of the keys that did not take effect in the scheduler that stored it.
        file_digest: Identifies that scheduler's file at the time, so that a later edit is noticed.
    """

    number: int
    at: datetime
    who: str
    source: Source
    note: str
    document: dict[str, Any]
    changed: list[str]
    needs_restart: list[str]
    file_digest: str


class ModelUpdate(msgspec.Struct, frozen=True):
    """The part of an applied version that workers follow. Version 0 means that each follows its own file.

    Attributes:
        models: The tables of the models, without their secrets.
        removed: By model, the keys that only earlier versions had.
    """

    version: int = 0
    models: dict[str, dict[str, Any]] = {}
    removed: dict[str, list[str]] = {}
