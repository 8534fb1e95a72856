"""The ``[lanes.NAME]`` tables: lanes whose tasks run on workers, or in the scheduler's process."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Final, Literal

import msgspec
from msgspec.structs import replace

from wsaios.config.addresses.brokers import check_address
from wsaios.config.convert import check_table, convert, key_path
from wsaios.config.sections.ray_lane import RayLane, split_ray_lane
from wsaios.definitions.calls import check_name
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import LaneKind, LaneSpec

Balance = Literal["least_connections", "round_robin", "weighted", "consistent_hash", "load"]
SECRET_VARIABLE: Final = "WSAIOS_WORKER_SECRET"  # noqa: S105  # the variable's name
BUILT_IN_LANES: Final = ("default", "thread", "process", "callback")


class LocalLane(msgspec.Struct, frozen=True):
    """A lane in the scheduler's process.

    Attributes:
        slots: How many calls run at once.
        engine: Where the tasks run.
        kind: Whether calls run as coroutines, in threads or in processes. If it is omitted, an added lane runs
            coroutines on the event loop and plain functions in threads.
        handlers: The handlers that run in this lane by default.
    """

    slots: Annotated[int, msgspec.Meta(ge=1)]
    engine: Literal["local"] = "local"
    kind: LaneKind | None = None
    handlers: tuple[str, ...] = ()


class RemoteLane(msgspec.Struct, frozen=True):
    """A lane whose slots are those of its workers.

    Attributes:
        engine: Where the tasks run.
        broker: The address of the broker: Redis, its Sentinels, or RabbitMQ. It takes options such as ``ssl_ca_certs``,
            as in Celery or redis-py. For RabbitMQ, set ``SSL_CERT_FILE`` to trust a private certificate authority.
        balance: How a worker is chosen for each call. ``least_connections`` takes the one with the fewest running calls
            for its slots and its weight, and ``load`` the one with the lowest use of CPU, memory, GPUs and slots for
            its weight. ``round_robin`` takes each in turn, and ``weighted`` does so in proportion to the weight. With
            ``consistent_hash``, a call waits for the one worker that its ``concurrency_key`` maps to, and calls without
            a key use ``least_connections``.
        handlers: The handlers that run in this lane by default. Workers load them unless they are given others.
        secret_env: The environment variable with the secret that signs messages. If it is named, it must be set.
        heartbeat_s: How often each worker reports that it is alive.
        missed_heartbeats: A worker counts as lost once it has missed this many heartbeats in a row.
        adopt_s: How long a starting scheduler waits for workers to say which attempts they hold.
        ray: The keys that only the engine ``ray`` has. They stand in the lane's own table.
        broker_env: The environment variable with the broker's address, instead of `broker`.
        max_stall_s: How long a handler may keep a worker from sending heartbeats before the worker counts as hung.
        installation: Workers serve only schedulers that have the same name here. Without it, they stay with their first
            ledger, unless another's scheduler uses the same machine and configuration file.
        file: The path of the configuration file, for the engine ``celery``. It is not a key.
    """

    engine: Literal["celery", "ray"]
    broker: str = ""
    balance: Balance = "least_connections"
    handlers: tuple[str, ...] = ()
    secret_env: str | None = None
    heartbeat_s: Annotated[float, msgspec.Meta(ge=0.01, le=3600)] = 5.0
    missed_heartbeats: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 3
    adopt_s: Annotated[float, msgspec.Meta(ge=0, le=3600)] = 2.0
    ray: RayLane | None = None
    broker_env: str | None = None
    max_stall_s: Annotated[float, msgspec.Meta(gt=0, le=1e9)] = 600.0
    installation: Annotated[str, msgspec.Meta(min_length=1, max_length=100)] | None = None
    file: str = ""

    def secret(self) -> bytes:
        """Return the secret that signs messages, or nothing. Raises `InvalidInput` if `secret_env` is not set."""
        if self.ray is not None:
            # Anyone who can reach an actor can already run any code on the cluster.
            return b""
        secret = os.environ.get(self.secret_env or SECRET_VARIABLE, "")
        if self.secret_env and not secret:
            raise InvalidInput("secret_env", f"the environment variable {self.secret_env} is not set")
        return os.fsencode(secret)


LaneConfig = LocalLane | RemoteLane


def lanes_config(path: str, section: object) -> dict[str, LaneConfig]:
    """Validate the ``lanes`` section. Raises `InvalidInput` with the path of the offending key."""
    lanes: dict[str, LaneConfig] = {}
    routed: dict[str, str] = {}
    for name, table in check_table(path, section).items():
        place = key_path(path, name)
        lanes[check_name(place, name)] = lane = _lane(place, name, table)
        for handler in lane.handlers:
            if routed.setdefault(check_name(f"{place}.handlers", handler), name) != name:
                raise InvalidInput(f"{place}.handlers", f"{handler!r} is already in lane {routed[handler]!r}")
    return lanes


def remote_lanes(lanes: Mapping[str, LaneConfig]) -> dict[str, RemoteLane]:
    """Return the remote lanes."""
    return {name: lane for name, lane in lanes.items() if isinstance(lane, RemoteLane)}


def with_file(lanes: Mapping[str, LaneConfig], file: Path) -> dict[str, LaneConfig]:
    """Give the remote lanes the path of the configuration file. Ray's actors read it; workers tell schedulers apart."""
    path = str(file.absolute())
    return dict(lanes) | {
        name: replace(lane, file=path) if lane.ray is None else replace(lane, ray=replace(lane.ray, file=path))
        for name, lane in remote_lanes(lanes).items()
    }


def local_lanes(lanes: Mapping[str, LaneConfig], given: Sequence[LaneSpec] = ()) -> tuple[LaneSpec, ...]:
    """Return the lanes `given` in code with the file's local lanes. The file's slots win, and other settings are kept.

    Raises:
        InvalidInput: a lane that is given in code is remote in the file.
    """
    specs = {lane.name: lane for lane in given}
    for name, lane in lanes.items():
        if isinstance(lane, LocalLane):
            before = specs.get(name, LaneSpec(name, lane.slots, mixed=lane.kind is None and name not in BUILT_IN_LANES))
            specs[name] = replace(
                before, slots=lane.slots, kind=lane.kind or before.kind, mixed=before.mixed and lane.kind is None
            )
        elif name in specs:
            raise InvalidInput(f"lanes[{name!r}]", "it is remote in the configuration file; remove it from the code")
    return tuple(specs.values())


def routes_of(lanes: Mapping[str, LaneConfig]) -> dict[str, str]:
    """Return the default lane of each handler that a lane lists."""
    return {handler: name for name, lane in lanes.items() for handler in lane.handlers}


def _lane(path: str, name: str, table: object) -> LaneConfig:
    given = check_table(path, table)
    if given.get("engine", "local") == "local":
        return convert(path, {"kind": name, **given} if name in {"thread", "process"} else given, LocalLane)
    if name in BUILT_IN_LANES:
        raise InvalidInput(path, "a built-in lane cannot be remote; give the lane another name")
    if given["engine"] == "ray":
        shared, ray = split_ray_lane(path, given)
        return replace(convert(path, shared, RemoteLane), ray=ray)
    check_table(path, given, [key for key in RemoteLane.__struct_fields__ if key not in {"ray", "file"}])
    lane = convert(path, given, RemoteLane)
    check_address(f"{path}.broker", lane.broker, lane.broker_env)
    return lane
