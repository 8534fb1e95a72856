"""Watch a folder of workflow definitions, and publish each file when it appears or changes."""

import asyncio
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from hashlib import blake2b
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.kernel.errors import (
    CallerError,
    InputError,
    InvalidInput,
    LedgerUnavailable,
    MissingExtra,
    UnknownHandler,
    UnknownWorkflow,
    WsaiosError,
)
from wsaios.kernel.ports.log import Log
from wsaios.kernel.workflows.run import Published
from wsaios.sdk.identifiers import user
from wsaios.sdk.workflow_loader import SUFFIXES
from wsaios.sdk.workflows import read_plan

_STEP_MS: Final = 100
_RETRY_S: Final = 1.0
# How often to check that the path still refers to the watched folder. A check is a single stat call.
_INODE_CHECK_S: Final = 2.0


class Publisher(Protocol):
    """The publishing methods of a scheduler or client."""

    async def publish(self, definition: WorkflowPlan, /, *, note: str = "", who: str = "") -> int:
        """Publish a definition for new runs, and return its version number."""

    async def published(self, name: str) -> Published:
        """Return the published versions of a workflow."""


class WatchedFile(NamedTuple):
    """The result of publishing one file of a watched folder, or a problem with the folder itself.

    Attributes:
        workflow: the name last published from this file; empty if none.
        number: the version last published from this file; 0 if none.
        fresh: whether this scan published that version.
        flaw: why the current content was not published.
    """

    file: str
    workflow: str = ""
    number: int = 0
    fresh: bool = False
    flaw: str = ""

    def __str__(self) -> str:
        """Describe the result for display."""
        version = f"{self.workflow} v{self.number}" if self.number else ""
        if self.flaw:
            return f"{self.file}: {self.flaw}" + (f"\n{version} stays" if version else "")
        return f"{self.file}: {version} {'is published' if self.fresh else 'was published before'}"


class Folder:
    """Publishes the definition files of one folder. An invalid file changes nothing.

    If a file's content is already published when it is first seen, it is not published again, so a route or rollback
    survives a restart.
    """

    def __init__(self, folder: str | Path, publisher: Publisher) -> None:
        """Check that the folder exists.

        Raises:
            InputError: there is no such folder.
        """
        self._folder = Path(folder)
        self._publisher = publisher
        self._seen: dict[str, bytes] = {}
        self._last_valid: dict[str, tuple[str, int]] = {}
        # The latest version seen in this folder for each workflow name, even if its file was deleted.
        self._versions: dict[str, str] = {}
        self._reported: dict[str, str] = {}
        self._rescan = False
        self._watch = FolderWatch(self._folder)
        self._flaw = ""
        if not self._folder.is_dir():
            raise InputError(str(folder), "", "there is no such folder")

    async def scan(self) -> list[WatchedFile]:
        """Publish the files that are new or changed since the last scan, and return the result for each.

        If the folder cannot be read, nothing changes, and the error is reported once under the folder's path.
        """
        try:
            present = await asyncio.to_thread(self._read)
        except OSError as error:
            # The folder may be in the middle of being replaced, so scan again soon.
            self._rescan = True
            return self._report_folder(f"it cannot be read; retrying, and published versions stay in use: {error}")
        changes = self._report_folder(self._watch.flaw)
        changes += self._forget_deleted([file for file in self._seen if file not in present])
        self._rescan = False
        for file, seen in present.items():
            if self._seen.get(file) != seen:
                self._seen[file] = seen
                result = await self._publish_file(file)
                if not result.flaw or self._reported.get(file) != result.flaw:
                    changes.append(result)
                self._reported[file] = result.flaw
        return changes

    async def follow(self) -> AsyncGenerator[list[WatchedFile]]:
        """Yield the results of a scan now, and again whenever the folder changes or is replaced.

        Raises:
            MissingExtra: watchfiles is not installed.
        """
        try:
            # Start watching before the first scan, so that no change is missed between the two.
            await self._watch.open()
            while True:
                yield await self.scan()
                await self._watch.wait(retry_soon=self._rescan)
        finally:
            await self._watch.close()

    def _read(self) -> dict[str, bytes]:
        """Return the content hash of each definition file, by file name."""
        digests = {}
        for path in sorted(self._folder.iterdir()):
            if is_definition(path.name) and path.is_file():
                digests[path.name] = _digest(path)
        return digests

    def _report_folder(self, flaw: str) -> list[WatchedFile]:
        """Report a problem with the folder itself, unless it was also the last one reported."""
        reported = self._flaw
        self._flaw = flaw
        return [WatchedFile(str(self._folder), flaw=flaw)] if flaw and flaw != reported else []

    def _forget_deleted(self, gone: Iterable[str]) -> list[WatchedFile]:
        """Forget deleted files, and retry rejected ones, which may have conflicted with their workflow names."""
        removed = []
        for file in gone:
            del self._seen[file]
            self._reported.pop(file, None)
            removed.append(WatchedFile(file, *self._last_valid.pop(file, ("", 0)), flaw="it was removed"))
        if removed:
            self._seen = {file: seen for file, seen in self._seen.items() if file in self._last_valid}
        return removed

    async def _publish_file(self, file: str) -> WatchedFile:
        try:
            plan = await asyncio.to_thread(read_plan, self._folder / file)
            return await self._publish_plan(file, plan)
        except MissingExtra:
            raise
        except WsaiosError as error:
            flaw = str(error)
            if isinstance(error, UnknownHandler) or not isinstance(error, CallerError):
                # The file itself may be fine, so retry it in the next scan.
                self._rescan = True
                del self._seen[file]
        return WatchedFile(file, *self._last_valid.get(file, ("", 0)), flaw=flaw)

    async def _publish_plan(self, file: str, plan: WorkflowPlan) -> WatchedFile:
        for other, (name, _) in self._last_valid.items():
            if name == plan.name and other != file:
                raise InvalidInput("name", f"{name!r} is already defined in {other}")
        changed = self._versions.get(plan.name, plan.version) != plan.version
        number = 0 if changed else await self._number(plan)
        fresh = not number
        if fresh:
            number = await self._publisher.publish(plan, note=f"from {file}", who=user())
        self._last_valid[file] = (plan.name, number)
        self._versions[plan.name] = plan.version
        return WatchedFile(file, plan.name, number, fresh)

    async def _number(self, plan: WorkflowPlan) -> int:
        """Return the version number under which this plan is already published, or 0."""
        try:
            versions = (await self._publisher.published(plan.name)).versions
        except UnknownWorkflow:
            return 0
        except LedgerUnavailable as error:
            if not error.unmade:
                raise
            return 0
        return next((published.number for published in versions if published.version == plan.version), 0)


class FolderWatch:
    """Detects changes in the folder at a path, including the replacement of the folder itself.

    An operating system watch stays with the original folder, so it must be reopened in two cases: the folder is
    reported deleted (its replacement may reuse the inode), or the path has a new inode (which causes no notification).
    If the watch fails, `flaw` holds the reason and it is retried.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._inode: tuple[int, int] | None = None
        self._changes: AsyncGenerator[Any] | None = None
        self._change: asyncio.Future[Any] | None = None
        self.flaw = ""

    async def open(self) -> None:
        """Start watching the folder that is now at the path."""
        await self.close()
        self.flaw = ""
        # Read the inode first: a replacement before the watch starts then shows up later as a new inode.
        self._inode = await asyncio.to_thread(_inode, self._folder)
        if self._inode is None:
            return
        self._changes = _changes(self._folder.absolute())
        self._change = asyncio.ensure_future(anext(self._changes))
        await asyncio.sleep(0)
        self._consume_change()

    async def close(self) -> None:
        """Stop watching."""
        change = self._change
        self._change = None
        changes = self._changes
        self._changes = None
        if change is not None:
            change.cancel()
            await asyncio.gather(change, return_exceptions=True)
        if changes is not None:
            await changes.aclose()

    async def wait(self, *, retry_soon: bool) -> None:
        """Wait until a scan may find a change; with `retry_soon`, wait no longer than the retry interval."""
        while True:
            if self._change is None:
                await asyncio.sleep(_RETRY_S)
            else:
                await asyncio.wait((self._change,), timeout=_RETRY_S if retry_soon else _INODE_CHECK_S)
            changed = self._consume_change()
            if self._change is None or await asyncio.to_thread(_inode, self._folder) != self._inode:
                await self.open()
                return
            if changed or retry_soon:
                return

    def _consume_change(self) -> bool:
        """Return whether a change was reported, and watch for the next one unless the folder was deleted."""
        if self._change is None or not self._change.done():
            return False
        change = self._change
        self._change = None
        try:
            gone = any(Path(path) == self._folder.absolute() for _, path in change.result())
        except (OSError, RuntimeError) as error:
            self.flaw = f"it cannot be watched, and is polled every {_RETRY_S:g} s: {error}"
            return False
        if not gone and self._changes is not None:
            self._change = asyncio.ensure_future(anext(self._changes))
        return True


class FolderWatcher:
    """Watches folders on behalf of a scheduler until it stops, and logs the problems in them."""

    def __init__(self, publisher: Publisher, log: Log) -> None:
        self._publisher = publisher
        self._log = log
        self._tasks: list[asyncio.Task[None]] = []

    async def watch(self, folder: str | Path) -> list[WatchedFile]:
        """Publish the folder's files, keep watching it in the background, and return the result for each file."""
        scans = Folder(folder, self._publisher).follow()
        changes = await anext(scans)
        self._log_flaws(changes)
        self._tasks.append(asyncio.get_running_loop().create_task(self._follow(scans), name="wsaios-folder"))
        return changes

    async def close(self) -> None:
        """Stop watching all folders."""
        tasks = self._tasks
        self._tasks = []
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _follow(self, scans: AsyncGenerator[list[WatchedFile]]) -> None:
        try:
            async with aclosing(scans):
                async for changes in scans:
                    self._log_flaws(changes)
        except Exception as error:  # noqa: BLE001  # a background task must log any failure
            self._log.error("stopped watching a folder", reason=f"{type(error).__name__}: {error}")

    def _log_flaws(self, changes: list[WatchedFile]) -> None:
        for change in changes:
            if change.flaw:
                self._log.warning("a definition was not published", file=change.file, reason=str(change))


def is_definition(name: str) -> bool:
    """Return whether a file with this name is YAML or JSON, and not hidden."""
    return name.endswith(SUFFIXES) and not name.startswith(".")


def _digest(path: Path) -> bytes:
    try:
        return blake2b(path.read_bytes(), digest_size=16).digest()
    except OSError as error:
        # The error is reported later, when the file is parsed.
        return str(error).encode()


def _inode(path: Path) -> tuple[int, int] | None:
    """Return the (device, inode) of a path, following symlinks, or None if it cannot be read."""
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_dev, status.st_ino


def _is_relevant(path: Path) -> bool:
    """Return whether a change to this path may affect definitions.

    Some systems swap whole folders behind a symlink whose name starts with two dots.
    """
    return is_definition(path.name) or path.name.startswith("..")


def _changes(folder: Path) -> AsyncGenerator[Any]:
    try:
        from watchfiles import Change, awatch  # noqa: PLC0415  # optional dependency
    except ImportError as error:
        raise MissingExtra("watchfiles, which watches folders,", "workflows") from error

    def is_watched(change: Change, path: str) -> bool:
        return _is_relevant(Path(path)) or (change is Change.deleted and Path(path) == folder)

    return awatch(folder, watch_filter=is_watched, step=_STEP_MS, recursive=False)
