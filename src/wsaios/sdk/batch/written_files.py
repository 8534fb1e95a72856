"""Remember the output files that batch runs have written, to tell later whether they have been edited."""

import asyncio
import hashlib
import os
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.record import RecordChange
from wsaios.scheduler.service.records import RecordService
from wsaios.sdk.batch.result_files import Paths, temp_path

WRITTEN: Final = "written_files"
"""The collection of records whose keys are digests of a file's path and content, and the ids of the writers."""


async def remember(records: RecordService, paths: Paths, batch: int) -> None:
    """Record the temporary files of a batch as written. Call this before they are moved into place."""
    files = [(path, temp_path(path)) for path in (paths.results, paths.errors) if temp_path(path).exists()]
    keys = [await asyncio.to_thread(_key, *each) for each in files]
    await records.write([RecordChange(WRITTEN, key, b"1") for key in (*keys, str(batch))])


async def has_written(records: RecordService, batch: int) -> bool:
    """Return whether a batch has written its output files at least once."""
    return bool(await records.get(WRITTEN, [str(batch)]))


async def is_unedited(records: RecordService, path: Path) -> bool:
    """Return whether a file is exactly as a batch run with this ledger wrote it.

    Raises:
        InvalidInput: the file cannot be read.
    """
    try:
        key = await asyncio.to_thread(_key, path, path)
    except OSError as error:
        raise InvalidInput(option("out"), f"{path} cannot be read: {error.strerror or error}") from error
    return bool(await records.get(WRITTEN, [key]))


def _key(path: Path, content: Path) -> str:
    with content.open("rb") as file:
        return hashlib.file_digest(file, lambda: hashlib.sha256(os.fsencode(path) + b"\0")).hexdigest()
