"""Build the worker that a Ray actor hosts, and remove the actors of a lane."""

import math
from pathlib import Path

from wsaios.bootstrap.transports import transports_of
from wsaios.config.file import read_config
from wsaios.config.sections.ray_lane import LOCAL
from wsaios.engines.ray.pipe import Setup
from wsaios.engines.remote.transport import WorkerTransport
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.tasks.limit import GPU
from wsaios.sdk.lane_worker import WorkerOptions, WorkerProgram, import_app, lane_of


def program_of(setup: Setup, name: str, transport: WorkerTransport) -> WorkerProgram:
    """Load the lane's handlers and models. On an existing cluster, the working directory is the uploaded folder."""
    lane = setup.ray
    file = Path(setup.ray.file)
    folder = file.parent if lane.address == LOCAL else Path.cwd()
    app = import_app(lane.app, folder, "app")
    # Ray shows an actor only its own GPUs, so they are numbered from 0. A share of a GPU is one device.
    gpus = {GPU: math.ceil(lane.gpus)} if lane.gpus else {}
    options = WorkerOptions(
        lane=setup.lane,
        handlers=setup.handlers,
        slots=lane.slots,
        resources={**lane.resources, **gpus},
        processes=lane.processes,
        batch_size=lane.batch_size,
    )
    return WorkerProgram(file.name, folder, options, app, hosted=(name, transport))


def remove_workers(path: str | None, folder: Path, name: str | None) -> list[str]:
    """Kill the detached actors of a lane, and return their names. Raises `InvalidInput` or `MissingExtra`."""
    name, lane = lane_of(read_config(path, folder), name)
    if lane.ray is None:
        raise InvalidInput(option("lane"), f"{name!r} is not a Ray lane; stop its workers with `wsaios worker drain`")
    if not lane.ray.outlives_scheduler:
        raise InvalidInput(
            option("lane"), f"the actors of {name!r} end with their scheduler, so there are none to remove"
        )
    transports_of(lane)
    from wsaios.engines.ray.cluster import remove_actors  # noqa: PLC0415  # the line above checks for the extra

    return remove_actors(name, lane.ray)
