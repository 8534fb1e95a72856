"""The input file of a batch, which is read more than once."""

import stat
import sys
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import InputError
from wsaios.tables.content import Content
from wsaios.tables.source import Source

STANDARD_INPUT: Final = "-"


class InputFile(Source):
    """A regular file, or a temporary copy of standard input."""

    def __init__(self, source: str) -> None:
        """Check the file without reading it.

        Raises:
            InputError: the file is missing, empty or not a regular file.
        """
        if source != STANDARD_INPUT:
            path = Path(source).absolute()
            _check_path(path, source)
            super().__init__(source, path, Content(path, source))
        elif sys.stdin.isatty():
            raise InputError("standard input", "", "this is a terminal; pipe the rows in, or name a file")
        else:
            super().__init__("standard input", Path(source), Content(sys.stdin.buffer, "standard input"))
        if not self.size_bytes:
            raise InputError(self.name, "", "the file is empty")

    def attachment_folders(self, working: Path) -> list[Path]:
        """Return the working directory and the file's own folder."""
        return [working, self.path.parent]


def _check_path(path: Path, source: str) -> None:
    if not is_text(str(path)):
        raise InputError(ascii(source), "", "the name of the file or of its folder is not UTF-8; rename it")
    try:
        mode = path.stat().st_mode
    except FileNotFoundError as error:
        raise InputError(source, "", "no such file") from error
    except (OSError, ValueError) as error:
        raise InputError(source, "", f"it cannot be read: {getattr(error, 'strerror', None) or error}") from error
    if not stat.S_ISREG(mode):
        what = "a folder" if stat.S_ISDIR(mode) else "not a regular file"
        raise InputError(source, "", f"this is {what}; name a file, or - for standard input")


def is_text(name: str) -> bool:
    """Return whether a file name can be encoded as UTF-8, as the ledger and its answers require."""
    try:
        name.encode()
    except UnicodeEncodeError:
        return False
    return True
