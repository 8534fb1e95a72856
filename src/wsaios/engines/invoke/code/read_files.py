"""The files of the user's project that a function reads, at its import or in a call. They count as its code.

An audit hook sees what Python opens in this process, but not what a compiled library opens. The project is the
program's folder and the working directory, without installed packages and hidden files such as ``.env``. A file's name
is its path within the project, so it stays the same in a copy and on another machine.
"""

import hashlib
import inspect
import os
import sys
import sysconfig
from collections import deque
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cache, lru_cache
from itertools import islice
from pathlib import Path
from traceback import walk_stack
from types import FrameType
from typing import Any, Final

from wsaios.engines.invoke.current_call import CALL
from wsaios.kernel.batches.reuse import WRITTEN
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.tasks.task import MODEL

_LIBRARIES: Final = (Path(sysconfig.get_path("stdlib")), Path(__file__).parents[3])
"""The standard library, and WSAIOS itself, which may be installed from a checkout."""
_INSTALLED: Final = frozenset({"site-packages", "dist-packages"})
_MAX_HASHED_BYTES: Final = 10_000_000
_MAX_BATCHES: Final = 20
_MAX_CACHED_FILES: Final = 100
"""A function may still have this many of its last batch's files in memory, besides those that imports have read."""
_EVENTS: Final = frozenset({"exec", "open", "os.rename"})

_loaded: Final[dict[str, str]] = {}
"""The digest of each module, and of each file that was read at an import, as this process has it in memory."""
_of_imports: Final[dict[str, dict[str, str]]] = {}
"""What was read during the import of each module, by that module's file."""
_of_handlers: Final[dict[str, dict[int, _BatchReads]]] = {}
"""What each handler has read, for each of its latest batches."""


class _BatchReads:
    """The files that a function has read for one batch. Each is reported with the next result."""

    def __init__(self, files: dict[str, str]) -> None:
        self.files = files
        self.unreported = deque(files)
        self._by_task: dict[int, dict[str, str]] = {}

    def report_for(self, task: int) -> dict[str, str] | None:
        """Return the files to report with a row's result. If it has had one before, the scheduler has dropped that."""
        while self.unreported:
            name = self.unreported.popleft()
            self._by_task.setdefault(task, {})[name] = self.files[name]
        return self._by_task.get(task)


@cache
def watch_files() -> None:
    """Start watching in this process. Later calls do nothing."""
    sys.addaudithook(_audit)


def add_files_read(run: Any, ended: Iterable[Ended]) -> None:
    """Add what the function of an `Execution` has newly read to the results of a batch's rows."""
    if (reads := _reads_of_call(run)) is not None and reads.files:
        for end in ended:
            if end.verdict == Verdict.SUCCEEDED and (files := reads.report_for(end.task)):
                end.files_read = files | (end.files_read or {})


def edited_files(files: Mapping[str, str]) -> list[str]:
    """Return the names of those files that a function in this process would get with another digest than this one.

    A file that is gone doesn't count. Nor does an edit that only takes effect at the next import.
    """
    return [name for name, digest in files.items() if (now := _digests_of(name)) and digest not in {*now, WRITTEN}]


def paths_of(name: str) -> list[str]:
    """Return the paths that a file's name may stand for in this process."""
    roots = _roots()
    paths = (os.path.normpath(Path(root, name)) for root in roots)
    return [path for path in paths if _name_of(path, roots)]


def loaded_digest(path: str) -> str:
    """Return the hex digest of a module's file. An edit doesn't change it until the module is loaded again."""
    watch_files()
    if path not in _loaded:
        _loaded[path] = file_digest(path)
    return _loaded[path]


def is_installed(file: Path) -> bool:
    """Return whether a file belongs to Python or to an installed package."""
    return not _INSTALLED.isdisjoint(file.parts) or any(map(file.is_relative_to, _LIBRARIES))


def _digests_of(name: str) -> list[str]:
    return [digest for path in paths_of(name) if (digest := _loaded.get(path) or file_digest(path))]


def file_digest(path: str | Path) -> str:
    """Return the hex digest of a file's content, or of a large one's size and time. It is empty if there is no file."""
    with suppress(OSError):
        if (file := Path(path)).is_file():
            status = file.stat()
            is_large = status.st_size > _MAX_HASHED_BYTES
            content = f"{status.st_size} {status.st_mtime_ns}".encode() if is_large else file.read_bytes()
            return hashlib.sha256(content).hexdigest()
    return ""


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event not in _EVENTS:
        return
    if event == "exec":
        file = getattr(arguments[0], "co_filename", "")
        _loaded.pop(file, None)
        _of_imports.pop(file, None)
        is_written = False
    elif event == "os.rename":
        file = arguments[1]
        is_written = True
    else:
        file = arguments[0]
        is_written = bool(arguments[2] & (os.O_WRONLY | os.O_RDWR))
    with suppress(OSError, TypeError, ValueError):  # an error here would become that of the user's `open`
        path = os.path.abspath(os.fsdecode(file))  # noqa: PTH100  # `resolve` would cost system calls
        # A traceback opens modules too, so they count only when they run.
        if path.endswith(".py") == (event == "exec") and (name := _name_of(path, _roots())):
            frames = [frame for frame, _ in walk_stack(inspect.currentframe())][1:]
            if event == "exec" or not _is_ours(frames):
                _note(path, name, frames, is_written=is_written)


def _is_ours(frames: list[FrameType]) -> bool:
    """Return whether WSAIOS opens a file for itself, as it does its configuration."""
    packages = (str(frame.f_globals.get("__name__")).partition(".")[0] for frame in frames)
    return next((package for package in packages if package not in sys.stdlib_module_names), "") == "wsaios"


def _note(path: str, name: str, frames: list[FrameType], *, is_written: bool) -> None:
    """Count a file for the running call, and for each module that is being imported."""
    top_levels = (frame for frame in frames if frame.f_code.co_name == "<module>")
    imports = [frame.f_code.co_filename for frame in top_levels if frame.f_globals.get("__name__") != "__main__"]
    readers = [_of_imports.setdefault(module, {}) for module in imports if _name_of(module, _roots())]
    is_loaded = bool(readers) or path.endswith(".py")
    of_call = None if (call := CALL.get()) is None else _reads_of_call(call[1])
    if of_call is not None:
        readers.append(of_call.files)
        if not is_loaded:
            _loaded.pop(path, None)
    readers = [files for files in readers if name not in files or (is_written and files[name] != WRITTEN)]
    if readers and (digest := WRITTEN if is_written else file_digest(path)):
        for files in readers:
            files[name] = digest
        if of_call is not None and readers[-1] is of_call.files:
            of_call.unreported.append(name)
        if is_loaded and not is_written:
            _loaded[path] = digest


def _roots() -> tuple[str, ...]:
    return *sys.path[:1], os.getcwd()  # noqa: PTH109  # this runs for each `open`


@lru_cache(maxsize=1024)
def _name_of(path: str, roots: tuple[str, ...]) -> str:
    """Return a file's path within the project; empty if it isn't part of it."""
    file = Path(path)
    root = next((root for root in map(Path, roots) if root.name and file.is_relative_to(root)), None)
    if root is None or not path.isprintable() or is_installed(file):
        return ""
    name = file.relative_to(root)
    return "" if any(part.startswith((".", "__pycache__")) for part in name.parts) else name.as_posix()


def _reads_of_call(run: Any) -> _BatchReads | None:
    """Return where the reads of an `Execution` are noted; None unless it is a function's call for a batch."""
    handler = run.work.handler
    batch = run.attempts[0].batch if run.attempts else 0
    if not batch or handler.startswith(MODEL):
        return None
    batches = _of_handlers.setdefault(handler, {})
    if (reads := batches.get(batch)) is None:
        known = sorted(batches)
        files = batches[known[-1]].files.copy() if known else {}
        for module in (getattr(run.handler.function, "__module__", ""), handler.rpartition(":")[0]):
            files |= _of_imports.get(getattr(sys.modules.get(module), "__file__", None) or "", {})
        for earlier in known[:-_MAX_BATCHES]:
            batches.pop(earlier, None)
        reads = batches.setdefault(batch, _BatchReads(_in_memory(files)))  # another thread may have been quicker
    return reads


def _in_memory(files: dict[str, str]) -> dict[str, str]:
    """Return those of the files read so far that a function may still have in memory, and so not read again."""
    loaded = {name: digest for name, digest in files.items() if _is_loaded(name)}
    cached = dict(islice(((name, digest) for name, digest in files.items() if name not in loaded), _MAX_CACHED_FILES))
    for name in edited_files(cached):
        del cached[name]
    return cached | loaded | {name: _digests_of(name)[0] for name in edited_files(loaded)}


def _is_loaded(name: str) -> bool:
    return name.endswith(".py") or any(path in _loaded for path in paths_of(name))
