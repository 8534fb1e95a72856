"""Connect a scheduler to its metrics."""

from collections.abc import Callable
from contextlib import AsyncExitStack
from typing import Any

from msgspec.structs import replace

from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.monitoring.gpus import GpuView
from wsaios.kernel.ports.telemetry import HookCounts, ModelLoad
from wsaios.monitoring.metrics.counts import Counts
from wsaios.monitoring.metrics.exposition import gpu_metrics, scheduler_text
from wsaios.monitoring.runner.monitor import Monitor
from wsaios.scheduler.service.admin.gauges import GaugeReader
from wsaios.sdk.embedded.loop_binding import LoopBinding, on_scheduler_loop
from wsaios.system.gpus import GpuMonitor


class Metrics:
    """Counts a scheduler's commits from now on. `ports` holds the servers that its `stop` closes."""

    def __init__(
        self,
        wiring: Wiring,
        home: LoopBinding,
        monitor: Monitor,
        hooks: HookCounts,
        endpoint_health: Callable[[str], list[str]],
    ) -> None:
        self._hooks = hooks
        self._endpoint_health = endpoint_health
        self._monitor = monitor
        self.home = home
        self.ports = AsyncExitStack()
        self.others: list[Callable[[], list[Any]]] = []
        """Each returns further metric families."""
        self._counts = Counts()
        self._gpus = GpuMonitor()
        self._reader = GaugeReader(wiring.loop, wiring.reads, wiring.service.workers, wiring.clock)
        wiring.loop.recorders.add(self._counts)

    @on_scheduler_loop
    async def scrape(self) -> bytes:
        """Return the metrics in Prometheus's text format."""
        gpus = await self._gpus.read()
        gauges = await self._reader.gauges()
        health = {name: self._endpoint_health(name) for name in gauges.models}
        gauges = replace(
            gauges,
            desired_replicas=self._monitor.desired_replicas(),
            alerts=self._monitor.firing_counts(),
            endpoint_health=health,
        )
        others = [metric for read in self.others for metric in read()]
        return scheduler_text(gauges, self._counts, self._hooks, [*gpu_metrics(gpus), *others])

    @on_scheduler_loop
    async def gpus(self) -> tuple[GpuView, ...]:
        """Measure the GPUs of this machine."""
        return await self._gpus.read()

    @on_scheduler_loop
    async def model_loads(self) -> dict[str, ModelLoad]:
        """Return the load of each model, by its name; nothing on a standby."""
        return (await self._reader.gauges()).models

    def cached_share(self, handler: str) -> float | None:
        """Return the share of a model's input tokens that its servers had cached; None before the first."""
        spend = self._counts.spent.get(handler)
        return spend.cached_input_tokens / spend.input_tokens if spend is not None and spend.input_tokens else None

    async def serve(self, host: str, port: int, ready: Callable[[], bool] | None = None) -> str:
        """Serve the metrics until `ports` is closed, and return their URL. With `ready`, serve the probes too."""
        from wsaios.monitoring.metrics.endpoint import serving  # noqa: PLC0415  # aiohttp's server is slow to import

        return await self.ports.enter_async_context(serving(self.scrape, host, port, ready))
