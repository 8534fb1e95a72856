"""List the files that folders, patterns and names stand for, in the same order on every system."""

# `Path` raises for overlong names, and would take most of the time for a large folder.
# ruff: noqa: PTH100, PTH110, PTH111, PTH112, PTH113, PTH114, PTH118, PTH119, PTH207, PTH208

import glob
import os
import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import InputError
from wsaios.kernel.reports.views import amount

WILDCARD: Final = re.compile(r"[*?[]")
_SYSTEM_FILES: Final = frozenset({"thumbs.db", "desktop.ini", "__macosx", "$recycle.bin"})
_LEDGERS: Final = (".db", ".sqlite", ".sqlite3")
_BESIDE_LEDGER: Final = re.compile(r"(?:\.[0-9a-f]{16}|\.replaced-\d+)?(?:-wal|-shm|-journal|\.lock|\.sock|\.port)?$")


class Listing:
    """The files below one folder that some names stand for.

    Attributes:
        root: The deepest folder that holds all that was named.
        names: The files' paths from there, with ``/``, in the order of their characters' code points.
    """

    def __init__(self, named: Sequence[str], outputs: Collection[Path] = ()) -> None:
        """List the files, without `outputs`, which are real paths.

        Raises:
            InputError: a name does not exist, a pattern matches nothing, or a folder cannot be read.
        """
        self._skipped = Counter[str]()
        self._examples = dict[str, str]()
        starts = [_start_of(path) for path in named]
        try:
            self.root = Path(os.path.commonpath([folder for folder, _ in starts]))
        except ValueError:
            raise InputError(named[0], "", "the files are on several drives; copy them to one") from None
        self._outputs = outputs
        self._output_names = {os.path.normcase(output.name) for output in outputs}
        names: set[str] = set()
        for folder, entries in starts:
            prefix = "" if folder == self.root else f"{folder.relative_to(self.root).as_posix()}/"
            for entry, is_named in entries:
                names.update(self._files(prefix + entry, "" if is_named else entry))
        self.names = sorted(names)

    def skip(self, name: str, reason: str) -> None:
        """Count a file that is left out."""
        self._skipped[reason] += 1
        self._examples[reason] = min(name, self._examples.get(reason, name))

    @property
    def note(self) -> str:
        """What was left out, or ""."""
        parts = (f"{amount(n, 'file')} ({why}, such as {self._examples[why]!r})" for why, n in self._skipped.items())
        return "skipped " + ", ".join(sorted(parts)) if self._skipped else ""

    def _files(self, name: str, found_part: str) -> Iterator[str]:
        """Yield a file, or those in a folder. `found_part` is the end of its name that the user has not spelled out."""
        path = os.path.join(self.root, name)
        if any(part.startswith(".") or part.lower() in _SYSTEM_FILES for part in found_part.split("/")):
            self.skip(name, "hidden")
        elif not os.path.isdir(path):
            if reason := self._why_no_input(path):
                self.skip(name, reason)
            else:
                yield name
        elif found_part and os.path.islink(path):
            self.skip(name, "a link to a folder")
        else:
            try:
                entries = os.listdir(path)
            except OSError as error:
                raise InputError(path, "", f"the folder cannot be read: {error.strerror or error}") from error
            for entry in entries:
                yield from self._files(f"{name.rstrip('/')}/{entry}".lstrip("/"), entry)

    def _why_no_input(self, path: str) -> str:
        name = os.path.basename(path)
        if name.startswith("~$"):
            return "Office's lock file"
        if os.path.normcase(name) in self._output_names and Path(path).resolve() in self._outputs:
            return "this run's output or right answers"
        if name == "wsaios.toml" or _is_ledger(path):
            return "a ledger or its configuration"
        return "" if os.path.isfile(path) or not os.path.exists(path) else "not a regular file"


def _is_ledger(path: str) -> bool:
    """Return whether a file is a ledger or another database, or belongs to one."""
    main = _BESIDE_LEDGER.sub("", path)
    # It is not opened, because closing a file drops the locks that this process has on it.
    return os.path.exists(main) and (main.endswith(_LEDGERS) or os.path.exists(f"{main}.lock"))


def _start_of(named: str) -> tuple[Path, list[tuple[str, bool]]]:
    """Return the folder in which a name starts, and its entries there, each with whether the name spells it out."""
    path = Path(os.path.abspath(named if os.path.lexists(named) else os.path.expanduser(named)))
    if os.path.isdir(path):
        return path, [("", True)]
    if os.path.lexists(path):
        return path.parent, [(path.name, True)]
    # An existing folder is no pattern either, whatever its name.
    folder = next((parent for parent in path.parents if os.path.isdir(parent)), path.parent)
    pattern = path.relative_to(folder).as_posix()
    if not WILDCARD.search(pattern):
        raise InputError(named, "", "no such file")
    matches = glob.iglob(pattern, root_dir=folder, recursive=True, include_hidden=True)
    if entries := [(match.replace(os.sep, "/"), False) for match in matches]:
        return folder, entries
    raise InputError(named, "", "no file matches this pattern")
