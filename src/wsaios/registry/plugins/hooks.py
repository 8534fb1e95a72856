"""Run hooks as separate processes. Each has a bounded queue of its own, so a slow one delays no other."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

import msgspec

from wsaios.config.sections.plugins import PluginsConfig
from wsaios.definitions.callbacks import ended_message
from wsaios.engines.program import run_program
from wsaios.kernel.clock import Clock
from wsaios.kernel.ports.events import Closed, Effects
from wsaios.kernel.ports.log import Log
from wsaios.kernel.ports.telemetry import HookCounts
from wsaios.kernel.reports.views import moment
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Flag
from wsaios.registry.plugins.manifest import Hook, Plugin
from wsaios.system import processes

MAX_OUTPUT_BYTES: Final = 1 << 20
OUTCOMES: Final = ("succeeded", "failed", "timed_out", "dropped")
_LOG_INTERVAL_S: Final = 10.0


class _Runner:
    """Runs one hook for one event at a time, in order."""

    def __init__(self, plugin: Plugin, hook: Hook, queue_size: int, counts: HookCounts, log: Log) -> None:
        self.hook = hook
        self.task: asyncio.Task[None] | None = None
        self._name = plugin.name
        self._folder = plugin.folder
        self._queue: deque[bytes] = deque()
        self._queue_size = queue_size
        self._counts = counts
        self._log = log
        self._log_after_s: dict[str, float] = {}
        counts.update({(plugin.name, hook.event, outcome): 0 for outcome in OUTCOMES})

    def offer(self, state: str, message: Callable[[], bytes]) -> None:
        """Queue an event, unless the hook does not want its state or has no room for it."""
        if self.hook.states and state not in self.hook.states:
            return
        if len(self._queue) >= self._queue_size:
            self._count("dropped", "its queue is full")
            return
        self._queue.append(message())
        if self.task is None or self.task.done():
            self.task = asyncio.ensure_future(self._run_all())

    def cancel(self) -> None:
        """Kill the running script and drop the queue."""
        if self._queue:
            self._log_after_s.clear()
            self._count("dropped", "the scheduler stopped", len(self._queue))
            self._queue.clear()
        if self.task is not None:
            self.task.cancel()

    async def _run_all(self) -> None:
        while self._queue:
            try:
                self._count(*await self._run(self._queue.popleft()))
            except asyncio.CancelledError:
                self._count("timed_out", "it was still running when the scheduler stopped")
                raise

    async def _run(self, message: bytes) -> tuple[str, str]:
        """Run the script once, and return the outcome and its reason."""
        try:
            async with asyncio.timeout(self.hook.timeout):
                finished = await run_program(
                    self.hook.script, stdin=message, cwd=self._folder, max_output_bytes=MAX_OUTPUT_BYTES
                )
        except TimeoutError:
            return "timed_out", f"it was killed after {self.hook.timeout:g} s"
        except (OSError, ValueError) as error:
            return "failed", f"it cannot be started: {error}"
        if finished.exit_code == processes.KILLED and finished.truncated:
            return "failed", f"it was killed; a hook may write at most {MAX_OUTPUT_BYTES >> 20} MiB"
        return ("failed", f"it {finished.describe()}") if finished.exit_code else ("succeeded", "")

    def _count(self, outcome: str, reason: str, events: int = 1) -> None:
        key = self._name, self.hook.event, outcome
        self._counts[key] += events
        if reason and (now_s := time.monotonic()) >= self._log_after_s.get(outcome, 0):
            self._log_after_s[outcome] = now_s + _LOG_INTERVAL_S
            message = "a plugin's hook missed events" if outcome == "dropped" else "a plugin's hook failed"
            self._log.warning(message, plugin=self._name, hook=self.hook.event, reason=reason, total=self._counts[key])


class Hooks:
    """Passes the events of one scheduler to the hooks of its plugins. As a `Recorder`, it only fills their queues."""

    def __init__(
        self, plugins: Iterable[Plugin], config: PluginsConfig, clock: Clock, log: Log, tenant_of: Callable[[int], str]
    ) -> None:
        """Create the queues. `tenant_of` returns the tenant of a shard."""
        self.counts: HookCounts = {}
        self._clock = clock
        self._tenant_of = tenant_of
        self._stop_s = config.stop_s
        self._runners: dict[str, list[_Runner]] = {}
        for plugin in plugins:
            for hook in plugin.hooks:
                runner = _Runner(plugin, hook, config.queue_size, self.counts, log)
                self._runners.setdefault(hook.event, []).append(runner)

    def committed(self, effects: Effects, seconds: float | None) -> None:  # noqa: ARG002
        """Queue the tasks, batches and runs that a commit ended."""
        for runner in self._runners.get("task.ended", ()):
            for closed in effects.closed:
                runner.offer(State(closed.outcome.state).word, partial(self._task_message, closed))
        for event, ended in (("batch.ended", effects.batches), ("run.ended", effects.runs)):
            if event in self._runners:
                for ended_work in ended:
                    self._offer(ended_message(ended_work, ended_work.tenant, self._clock.now_us()))

    def emit(self, event: str, data: Mapping[str, Any] | msgspec.Struct) -> None:
        """Queue any other event."""
        at = moment(self._clock.now_us()).isoformat()
        self._offer({"type": event, "timestamp": at, "data": msgspec.to_builtins(data)})

    async def close(self) -> None:
        """Give the hooks a limited time for their queues, and then kill them."""
        runners = [runner for of_event in self._runners.values() for runner in of_event]
        tasks = [runner.task for runner in runners if runner.task is not None and not runner.task.done()]
        if tasks:
            await asyncio.wait(tasks, timeout=self._stop_s)
            for runner in runners:
                runner.cancel()
            await asyncio.wait(tasks)

    def _offer(self, message: dict[str, Any]) -> None:
        for runner in self._runners.get(message["type"], ()):
            runner.offer(message["data"].get("state", ""), partial(_line, message))

    def _task_message(self, closed: Closed) -> bytes:
        if closed.outcome.body.flags & Flag.TRANSIENT:
            # The answer to an online call is promised not to be kept.
            closed = Closed(closed.outcome, b"", closed.handler)
        return _line(ended_message(closed, self._tenant_of(closed.outcome.shard), self._clock.now_us()))


def _line(message: dict[str, Any]) -> bytes:
    return msgspec.json.encode(message) + b"\n"
