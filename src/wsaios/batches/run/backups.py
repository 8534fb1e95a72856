"""Keep a copy of an output file that is about to be replaced, and that holds what no batch can write again.

Backups are never deleted, and a user's edits aren't merged into the new results.
"""

import filecmp
import os
import shutil
from itertools import count
from pathlib import Path

from wsaios.system import files


def back_up(path: Path, new: Path) -> Path | None:
    """Copy a file to a free name beside it, unless an earlier copy has the same content, and return that copy.

    There is no copy if the file is missing or empty, or equals `new`, which is to replace it and need not exist.

    Raises:
        OSError: the copy cannot be written.
    """
    filecmp.clear_cache()  # it would miss an edit that keeps a file's size and time
    if not (path.exists() and path.stat().st_size) or (new.exists() and filecmp.cmp(path, new, shallow=False)):
        return None
    names = (f"{path.stem}.backup{'' if number == 1 else f'-{number}'}{path.suffix}" for number in count(1))
    for copy in map(path.with_name, names):
        if not os.path.lexists(copy):
            break
        if copy.is_file() and filecmp.cmp(path, copy, shallow=False):
            return copy
    try:
        shutil.copy(path, copy)
        files.sync(copy)
    except OSError:
        copy.unlink(missing_ok=True)
        raise
    files.sync(path.parent)
    return copy


def backup_note(path: Path, copy: Path) -> str:
    """Return the message that says where a replaced file's content is."""
    return f"{path} was edited, or no run with this ledger wrote it, so a copy of it is kept as {copy}"
