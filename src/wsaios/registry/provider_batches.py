"""Give a scheduler the means to call providers' batch APIs, and to validate the answers that it reuses."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from wsaios.bootstrap.wiring import Wiring
from wsaios.engines.invoke.handlers import Handlers
from wsaios.inference.serving.answer_checks import still_fits
from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.storage.blobs import RAISE_LIMIT
from wsaios.scheduler.runtime.provider_lane import JobRunner

if TYPE_CHECKING:
    from wsaios.inference.serving.handler import ServedModel


def connect_provider_batches(wiring: Wiring, handlers: Handlers, models: Mapping[str, ServedModel]) -> None:
    """Let the loop create its runner when a batch needs one. Without models, that can only cancel jobs."""

    def create() -> JobRunner:
        from wsaios.inference.provider_batches.host import Host  # noqa: PLC0415  # aiohttp is slow to import
        from wsaios.inference.provider_batches.runner import ProviderBatchRunner  # noqa: PLC0415

        writer = JsonWriter(wiring.settings.limits.model_bytes, RAISE_LIMIT)
        return ProviderBatchRunner(Host(wiring.loop, wiring.service.records, models, writer, wiring.log), handlers)

    wiring.loop.provider_lane.create = create
    wiring.loop.provider_lane.grace_s = wiring.settings.grace_s
    wiring.service.reuse.fits = still_fits
