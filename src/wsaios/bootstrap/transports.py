"""The transport of each remote engine. Its libraries are imported only when a lane uses it."""

# ruff: noqa: PLC0415

from collections.abc import Callable
from importlib.util import find_spec
from typing import NoReturn

from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.local.tracker import Warn
from wsaios.engines.remote.transport import SchedulerTransport, WorkerTransport
from wsaios.kernel.errors import InvalidInput, MissingExtra
from wsaios.kernel.message import option
from wsaios.system import features

Ends = tuple[Callable[[str, RemoteLane, Warn], SchedulerTransport], Callable[[str, RemoteLane, Warn], WorkerTransport]]


def transports_of(config: RemoteLane) -> Ends:
    """Return the constructors of the scheduler's and the worker's end. Raises `MissingExtra`."""
    if config.engine == "ray":
        features.require(features.REMOTE_WORKER, "a lane with engine 'ray'")
        if find_spec("ray") is None:
            raise MissingExtra("ray, which a lane with engine 'ray' needs,", "ray")
        from wsaios.engines.ray.transport import RayTransport

        return RayTransport, _started_by_scheduler
    try:
        from wsaios.engines.celery.transport import CelerySchedulerTransport, CeleryWorkerTransport
    except ModuleNotFoundError as error:
        raise MissingExtra(f"{error.name}, which a lane with engine {config.engine!r} needs,", config.engine) from error
    return CelerySchedulerTransport, CeleryWorkerTransport


def _started_by_scheduler(lane: str, *_: object) -> NoReturn:
    reason = f"the scheduler starts the workers of {lane!r} as Ray actors; set their number with lanes.{lane}.actors"
    raise InvalidInput(option("lane"), reason)
