"""Remember the output files that batch runs have written, to tell later whether they have been edited."""

import asyncio
import hashlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.record import RecordChange
from wsaios.scheduler.service.records import RecordService
from wsaios.sdk.batch.result_files import Paths, temp_path

WRITTEN: Final = "written_files"
"""The collection of records whose keys are digests of a file's path and content."""


async def remember(records: RecordService, paths: Paths, batch: int) -> None:
    """Record the temporary files of a batch as written. Call this before they are moved into place."""
    files = [(path, temp_path(path)) for path in (paths.results, paths.errors) if temp_path(path).exists()]
    keys = [await asyncio.to_thread(_key, *each) for each in files]
    await records.write([RecordChange(WRITTEN, key, str(batch).encode()) for key in keys])


async def unedited(records: RecordService, files: Iterable[Path]) -> bool:
    """Return whether each of these files is exactly as a batch run with this ledger wrote it.

    Raises:
        InvalidInput: a file cannot be read.
    """
    try:
        keys = [await asyncio.to_thread(_key, path, path) for path in files]
    except OSError as error:
        raise InvalidInput("--out", f"{error.filename} cannot be read: {error.strerror or error}") from error
    return len(await records.get(WRITTEN, keys)) == len(keys)


def _key(path: Path, content: Path) -> str:
    with content.open("rb") as file:
        return hashlib.file_digest(file, lambda: hashlib.sha256(os.fsencode(path) + b"\0")).hexdigest()
