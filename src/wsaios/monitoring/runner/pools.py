"""Change the number of workers of a lane: a process pool, Ray actors, or Celery workers through a hook."""

import asyncio
import inspect
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from wsaios.bootstrap.wiring import Wiring
from wsaios.config.convert import key_path
from wsaios.config.sections.alerts import ScaleConfig
from wsaios.engines.invoke.code.handler_import import import_function
from wsaios.engines.invoke.failures import message_of
from wsaios.engines.program import run_program
from wsaios.engines.remote.transport import WorkerPool
from wsaios.kernel.errors import InvalidInput, UnknownHandler
from wsaios.kernel.ports.events import LaneRegistered
from wsaios.kernel.tasks.task import LaneSpec
from wsaios.monitoring.alerts.scaling import PoolSize
from wsaios.scheduler.runtime.call_thread import CallThread

HOOK_TIMEOUT_S: Final = 60.0


class Pool:
    """The workers of one lane.

    Attributes:
        failure: Why the latest change failed; empty if it did not.
        needs_table: Whether it scales only if it has a table in ``[alerts.scale]``.
    """

    failure = ""
    needs_table = True

    def size(self, options: ScaleConfig) -> PoolSize:
        """Return its size and its bounds."""
        raise NotImplementedError

    def resize(self, workers: int, options: ScaleConfig) -> bool:
        """Start to change its size if necessary, without blocking. Return whether the change is complete."""
        raise NotImplementedError

    def check(self, path: str, options: ScaleConfig) -> None:
        """Raise `InvalidInput` if the table at `path` does not suit this kind of pool."""
        for key in ("least", "command", "function"):
            if getattr(options, key) is not None:
                raise InvalidInput(f"{path}.{key}", "applies only to a lane of Celery workers")

    async def release(self) -> None:
        """Give up control, because the lane is no longer scaled out or this scheduler no longer the leader."""


class ProcessPool(Pool):
    """A local lane of worker processes. Each added worker brings one slot."""

    def __init__(self, wiring: Wiring, spec: LaneSpec) -> None:
        self._wiring = wiring
        self._spec = spec
        self._least = self._workers = spec.processes.count or spec.slots

    def size(self, options: ScaleConfig) -> PoolSize:
        """Return its size and its bounds."""
        return PoolSize(self._workers, self._least, options.most or self._least)

    def resize(self, workers: int, options: ScaleConfig) -> bool:
        """Change its slots and its maximum of processes. Surplus processes finish their calls."""
        del options
        workers = max(workers, self._least)
        spec = self._spec
        wiring = self._wiring
        if workers != self._workers:
            self._workers = workers
            processes = replace(spec.processes, count=spec.processes.count and workers)
            # A core that is rebuilt after a failure reads `lanes`.
            wiring.lanes[spec.name] = spec = replace(
                spec, slots=spec.slots + workers - self._least, processes=processes
            )
            wiring.engine.resize(spec)
            if wiring.loop.running():
                wiring.loop.post(LaneRegistered(spec))
        return True

    def check(self, path: str, options: ScaleConfig) -> None:
        """Require a maximum above the lane's own size."""
        super().check(path, options)
        remote = self._wiring.remote
        if remote is not None and self._spec.name in remote.shared.lanes and not remote.shared.runs_in_leader:
            raise InvalidInput(path, "workers of an application do not scale their lanes; start more workers instead")
        if (options.most or 0) < self._least:
            raise InvalidInput(f"{path}.most", f"must be at least {self._least}, the lane's number of workers")

    async def release(self) -> None:
        """Return to the lane's own size."""
        self.resize(self._least, ScaleConfig())


class ActorPool(Pool):
    """Ray actors, whose bounds are in their lane's table."""

    def __init__(self, actors: WorkerPool) -> None:
        self._actors = actors
        self.needs_table = actors.max_size == actors.min_size

    def size(self, options: ScaleConfig) -> PoolSize:
        """Return its size and its bounds."""
        del options
        return PoolSize(self._actors.size, self._actors.min_size, self._actors.max_size)

    def resize(self, workers: int, options: ScaleConfig) -> bool:
        """Start or drain actors."""
        del options
        if workers != self._actors.size:
            self._actors.resize(workers)
        return True

    def check(self, path: str, options: ScaleConfig) -> None:
        """Refuse a second maximum."""
        super().check(path, options)
        if options.most is not None:
            raise InvalidInput(f"{path}.most", "set max_actors in the table of the lane instead")


class HookPool(Pool):
    """Celery workers, which something else starts and stops: a hook, or an autoscaler that reads the metrics."""

    def __init__(self, wiring: Wiring, lane: str, folder: Path) -> None:
        self._wiring = wiring
        self._lane = lane
        self._folder = folder
        self._told: int | None = None
        self._retry_s = 0.0
        self._call: asyncio.Task[None] | None = None

    def size(self, options: ScaleConfig) -> PoolSize:
        """Return the number of active workers, and the bounds."""
        remote = self._wiring.remote
        least = 1 if options.least is None else options.least
        workers = [] if remote is None else remote.workers().items
        size = max(least, sum(worker.lane == self._lane and worker.state == "active" for worker in workers))
        return PoolSize(size, least, options.most or size, shared=True)

    def resize(self, workers: int, options: ScaleConfig) -> bool:
        """Call the hook in the background, one call at a time. After a failure, wait `cooldown_s` and call it again."""
        if self._call is not None and not self._call.done():
            return False
        if workers == self._told or (options.command is None and options.function is None):
            self.failure = ""
            return True
        if time.monotonic() >= self._retry_s:
            self._call = asyncio.create_task(self._tell(workers, options))
        return False

    def check(self, path: str, options: ScaleConfig) -> None:
        """Require a maximum, and a function that can be imported."""
        if options.most is None:
            raise InvalidInput(f"{path}.most", "is needed: give the maximum number of workers")
        try:
            if options.function is not None:
                import_function(options.function, self._folder, f"{path}.function")
        except UnknownHandler as error:
            raise InvalidInput(f"{path}.function", str(error)) from error

    async def release(self) -> None:
        """Stop a hook that is running, and forget what it was told. The workers stay as they are."""
        call = self._call
        self._call = None
        self._told = None
        self.failure = ""
        if call is not None:
            call.cancel()
            await asyncio.wait([call])

    async def _tell(self, workers: int, options: ScaleConfig) -> None:
        self._told = None
        try:
            async with asyncio.timeout(HOOK_TIMEOUT_S):
                if options.function is not None:
                    await _call(import_function(options.function, self._folder), self._lane, workers)
                else:
                    await _run(options.command or (), self._folder, {"{lane}": self._lane, "{replicas}": str(workers)})
        except (Exception, SystemExit) as error:  # noqa: BLE001  # user code
            timed_out = isinstance(error, TimeoutError) and not error.args
            self.failure = f"it took over {HOOK_TIMEOUT_S:g} s" if timed_out else message_of(error) or repr(error)
            self._retry_s = time.monotonic() + options.cooldown_s
        else:
            self._told = workers
            self.failure = ""


def pools_of(wiring: Wiring, remote: Mapping[str, object], folder: Path) -> dict[str, Pool]:
    """Return a pool for every lane that can be scaled."""
    pools: dict[str, Pool] = {name: HookPool(wiring, name, folder) for name in remote}
    pools |= {name: ActorPool(pool) for name, pool in (wiring.remote.pools if wiring.remote else {}).items()}
    pools |= {name: ProcessPool(wiring, spec) for name, spec in wiring.lanes.items() if spec.kind == "process"}
    return pools


def check_scaling(pools: Mapping[str, Pool], scale: Mapping[str, ScaleConfig]) -> None:
    """Raise `InvalidInput` unless every table suits its lane."""
    for lane, options in scale.items():
        path = key_path("alerts.scale", lane)
        if lane not in pools:
            raise InvalidInput(path, f"there is no lane of workers with this name; there are {', '.join(pools)}")
        pools[lane].check(path, options)


async def _call(function: Callable[..., Any], lane: str, workers: int) -> None:
    if inspect.iscoroutinefunction(function):
        await function(lane, workers)
        return
    # A thread of its own, because one of asyncio's that hangs would keep the process from exiting.
    thread = CallThread("wsaios-scale-hook")
    thread.start()
    try:
        await thread.call(function, lane, workers)
    finally:
        thread.stop()


async def _run(command: Sequence[str], folder: Path, values: Mapping[str, str]) -> None:
    """Run a command without a shell. Raises `ChildProcessError` with the end of its output if it fails."""
    for placeholder, value in values.items():
        command = [argument.replace(placeholder, value) for argument in command]
    finished = await run_program(command, cwd=str(folder))
    if finished.exit_code:
        raise ChildProcessError(f"{command[0]} {finished.describe()}")
