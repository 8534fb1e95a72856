"""``--reload``: run this command in a child process, and restart it whenever a Python file changes."""

import asyncio
import sys
from collections.abc import Iterable
from contextlib import suppress
from importlib.machinery import PathFinder
from pathlib import Path

from wsaios.cli.terminal.streams import print_stderr
from wsaios.kernel.errors import MissingExtra
from wsaios.sdk.embedded.signals import Signals


async def run_reloading(folder: Path, names: Iterable[str]) -> int:
    """Run the command line without ``--reload`` until a signal, and return its last exit status.

    `folder` is watched, and so is the package of each ``MODULE:NAME`` in `names` that lies elsewhere.

    Raises:
        MissingExtra: watchfiles is not installed.
    """
    try:
        import watchfiles
    except ModuleNotFoundError as error:
        raise MissingExtra("watchfiles, which --reload needs,", "reload") from error
    stop = asyncio.Event()
    signals = Signals(stop.set)
    signals.listen()
    command = [sys.executable, "-P", "-m", "wsaios", *(argument for argument in sys.argv[1:] if argument != "--reload")]
    run = _Run(command, stop)
    try:
        paths = [folder, *_sources_outside(folder, names)]
        # The first, empty set of changes shows that the watch is in place, so that no edit after the start is missed.
        changes = watchfiles.awatch(
            *paths, watch_filter=watchfiles.PythonFilter(), stop_event=stop, rust_timeout=200, yield_on_timeout=True
        )
        async for changed in changes:
            if changed:
                print_stderr(f"{min(path for _, path in changed)} changed; restarting")
                await run.stop()
            if run.process is None and not stop.is_set():
                await run.start()
    finally:
        status = await run.stop()
        signals.close()
    return status


class _Run:
    """The child process. `finished` is set if it ends by itself without an error."""

    def __init__(self, command: list[str], finished: asyncio.Event) -> None:
        self._command = command
        self._finished = finished
        self.process: asyncio.subprocess.Process | None = None
        self._watching: asyncio.Task[None] | None = None

    async def start(self) -> None:
        self.process = await asyncio.create_subprocess_exec(*self._command)
        self._watching = asyncio.create_task(self._watch(self.process))

    async def stop(self) -> int:
        process = self.process
        self.process = None
        if process is None or self._watching is None:
            return 0
        self._watching.cancel()
        with suppress(ProcessLookupError):
            process.terminate()
        # A process that is still starting dies by the signal.
        return max(0, await process.wait())

    async def _watch(self, process: asyncio.subprocess.Process) -> None:
        if await process.wait() == 0:
            self._finished.set()
        elif not self._finished.is_set():
            print_stderr("waiting for a change before the next start")


def _sources_outside(folder: Path, names: Iterable[str]) -> list[Path]:
    """Locate the top-level modules of these names without importing them."""
    sources = []
    for module in {name.partition(":")[0].partition(".")[0] for name in names}:
        spec = PathFinder.find_spec(module, [str(folder), *sys.path]) if module.isidentifier() else None
        if spec is not None:
            sources += [Path(path) for path in spec.submodule_search_locations or filter(None, [spec.origin])]
    return [source for source in sources if not source.is_relative_to(folder)]
