"""The keys that only a lane with ``engine = "ray"`` has."""

import re
from collections.abc import Mapping
from typing import Annotated, Any, Final

import msgspec

from wsaios.config.convert import check_table, convert
from wsaios.definitions.calls import amounts_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import MAX_BATCH_SIZE

LOCAL: Final = "local"
_ADDRESS: Final = re.compile(r"local|auto|(ray://)?([A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\]):(?P<port>[1-9][0-9]{0,4})")
_MAX_PORT: Final = 65_535
_Count = Annotated[int, msgspec.Meta(ge=0, le=10_000)]
_Amount = Annotated[float, msgspec.Meta(ge=0, le=1024)]


class RayLane(msgspec.Struct, frozen=True, kw_only=True):
    """The actors of a lane.

    Actors look for modules in the configuration file's directory first, and their output goes to the scheduler's
    standard error. ``batch run`` always starts its own actors, and stops them when it exits. Calls that are still
    running after the grace period then count as crashed.

    The scheduler replaces any actor that dies, is drained, misses its heartbeats or blocks for too long. If an actor
    can't load a handler, lacks resources or is unreachable, its tasks wait and the log says why. Messages are neither
    pickled nor signed, because anyone who can reach a Ray cluster can already run code on it. On an existing cluster,
    neither ``runtime_env.excludes`` nor ``.gitignore`` may exclude the configuration file.

    Attributes:
        address: ``local`` starts a Ray of its own. ``auto``, ``HOST:PORT`` or ``ray://HOST:PORT`` names an existing
            cluster.
        namespace: The Ray namespace of the actors.
        detached: On an existing cluster, the actors outlive the scheduler, so that the next one can adopt their calls.
        actors: The number of actors at the start.
        min_actors: The fewest actors that scaling leaves. By default `actors`.
        max_actors: The most actors that scaling starts. By default `actors`.
        slots: How many calls each actor runs at once.
        cpus: The CPUs that each actor reserves.
        gpus: The GPUs that each actor reserves.
        resources: The custom Ray resources that each actor reserves.
        runtime_env: Ray's runtime environment. On an existing cluster, ``working_dir`` defaults to the file's folder.
        app: A scheduler whose handlers the actors load, as ``MODULE:SCHEDULER``.
        processes: Whether plain functions run in processes instead of threads.
        batch_size: If it is given, the handlers take lists of up to this many rows.
        file: The absolute path of the configuration file, which the actors read too. It is not a key.
    """

    address: str = LOCAL
    namespace: Annotated[str, msgspec.Meta(min_length=1)] = "wsaios"
    detached: bool = True
    actors: _Count = 1
    min_actors: _Count | None = None
    max_actors: _Count | None = None
    slots: Annotated[int, msgspec.Meta(ge=1, le=100_000)] = 1
    cpus: _Amount = 1.0
    gpus: _Amount = 0.0
    resources: dict[str, float] = {}
    runtime_env: dict[str, Any] = {}
    app: str | None = None
    processes: bool = False
    batch_size: Annotated[int, msgspec.Meta(ge=1, le=MAX_BATCH_SIZE)] | None = None
    file: str = ""

    @property
    def bounds(self) -> tuple[int, int]:
        """The least and the most actors."""
        least = self.min_actors
        most = self.max_actors
        return self.actors if least is None else least, self.actors if most is None else most

    @property
    def outlives_scheduler(self) -> bool:
        """Whether the actors keep running when the scheduler stops."""
        return self.detached and self.address != LOCAL


class _Upload(msgspec.Struct):
    """The keys of ``runtime_env`` that are completed before Ray validates the whole."""

    working_dir: str = "."
    excludes: list[str] = []


_KEYS: Final = tuple(key for key in RayLane.__struct_fields__ if key != "file")
SHARED_KEYS: Final = ("engine", "balance", "handlers", "heartbeat_s", "missed_heartbeats", "adopt_s", "max_stall_s")


def split_ray_lane(path: str, table: Mapping[str, object]) -> tuple[dict[str, object], RayLane]:
    """Return the keys that all remote lanes have, and the validated others. Raises `InvalidInput`."""
    check_table(path, table, (*SHARED_KEYS, *_KEYS))
    lane = convert(path, {key: value for key, value in table.items() if key in _KEYS}, RayLane)
    address = _ADDRESS.fullmatch(lane.address)
    if address is None or int(address["port"] or 0) > _MAX_PORT:
        raise InvalidInput(f"{path}.address", 'must be "local", "auto", HOST:PORT or ray://HOST:PORT')
    least, most = lane.bounds
    if not least <= lane.actors <= most or not most:
        raise InvalidInput(f"{path}.actors", "must be between min_actors and max_actors, which must be at least 1")
    for key, amount in (("cpus", lane.cpus), ("gpus", lane.gpus)):
        if amount > 1 and amount % 1:
            raise InvalidInput(f"{path}.{key}", "must be a whole number, or a fraction below 1")
    amounts_of(f"{path}.resources", lane.resources)
    if {"cpu", "gpu"} & {name.lower() for name in lane.resources}:
        raise InvalidInput(f"{path}.resources", "takes only custom resources; use the keys cpus and gpus")
    read_here = {key: lane.runtime_env[key] for key in _Upload.__struct_fields__ if key in lane.runtime_env}
    convert(f"{path}.runtime_env", read_here, _Upload)
    if not table.get("handlers") and lane.app is None:
        raise InvalidInput(f"{path}.handlers", 'list what the actors load, such as ["jobs:infer"], or give app')
    return {key: value for key, value in table.items() if key in SHARED_KEYS}, lane
