"""Connect this process to Ray, and find, start and remove a lane's actors."""

import hashlib
import logging
import math
import os
import re
import secrets
import socket
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from importlib.metadata import version
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec
import ray
from ray.exceptions import RayError

from wsaios.config.sections.ray_lane import LOCAL, RayLane
from wsaios.engines.ray.actor import WorkerActor
from wsaios.engines.ray.pipe import Setup
from wsaios.kernel.errors import InvalidInput

_CONNECT_S: Final = 2.0
# Ledgers are large and change while they are read, and secrets belong in the nodes' environment.
_EXCLUDES: Final = ("*.db", "*.db-*", "*.db.*", "*.sqlite", "*.sqlite-*", "*.sqlite3", "*.sqlite3-*", ".env")


def connect(lane: RayLane, *, upload: bool) -> None:
    """Start a local Ray instance, or connect to the lane's cluster. With `upload`, actors get the file's folder.

    Raises:
        InvalidInput: nothing listens at the address.
        ConnectionError, ValueError, RuntimeError: from Ray.
    """
    options: dict[str, Any] = {"logging_level": logging.ERROR}
    environment = dict(lane.runtime_env) if upload else {}
    folder = Path(lane.file).parent
    if lane.address == LOCAL:
        most = lane.bounds[1]
        options["include_dashboard"] = False
        options["num_cpus"] = max(os.cpu_count() or 1, math.ceil(lane.cpus * most))
        options["resources"] = {name: math.ceil(amount * most) for name, amount in lane.resources.items()}
    else:
        _check_listening(lane.address)
        if upload:
            environment.setdefault("working_dir", ".")
            environment["excludes"] = [*_EXCLUDES, *environment.get("excludes", ())]
    if "://" not in environment.get("working_dir", "://"):
        environment["working_dir"] = str((folder / environment["working_dir"]).resolve())
    namespace = lane.namespace if lane.outlives_scheduler else None
    ray.init(lane.address, namespace=namespace, runtime_env=environment, **options)


def _check_listening(address: str) -> None:
    """Fail at once if the cluster is down, since Ray retries for minutes."""
    if address != "auto":
        parts = urlsplit(f"//{address.removeprefix('ray://')}")
        try:
            socket.create_connection((parts.hostname, parts.port or 0), _CONNECT_S).close()
        except OSError as error:
            raise InvalidInput("address", f"cannot connect to {address}: {error.strerror or error}") from None


def revision_of(setup: Setup) -> str:
    """Return a digest of what actors load: the lane's settings, the file's models, and the folder's Python files."""
    lane = msgspec.structs.replace(setup.ray, actors=0, min_actors=None, max_actors=None, address="", file="")
    file = Path(setup.ray.file)
    tables = tomllib.loads(file.read_text("utf-8-sig"))
    table = tables.get("lanes", {}).get(setup.lane, {})
    shared = {key: value for key, value in table.items() if key not in lane.__struct_fields__}
    models = [tables.get(name) for name in ("models", "model_pool", "prices")]
    digest = hashlib.sha256(msgspec.json.encode([version("wsaios"), lane, shared, models], order="sorted"))
    for path in files_in(file.parent):
        if path.name.endswith(".py"):
            with suppress(OSError):
                digest.update(os.fsencode(path.relative_to(file.parent)) + b"\0" + path.read_bytes())
    return digest.hexdigest()[:6]


def files_in(folder: Path) -> Iterator[Path]:
    """Yield the files below a folder in a fixed order, without those in hidden folders and virtual environments."""
    for parent, folders, names in os.walk(folder):
        folders[:] = sorted(
            subfolder
            for subfolder in folders
            if subfolder[0] != "." and not Path(parent, subfolder, "pyvenv.cfg").exists()
        )
        yield from (Path(parent, name) for name in sorted(names))


def start_actor(setup: Setup, revision: str) -> tuple[str, Any]:
    """Ask Ray for an actor, and return its name and handle. The name is also the worker's id."""
    lane = setup.ray
    name = f"{setup.lane}-{revision}-{secrets.token_hex(3)}"
    actors = ray.remote(WorkerActor).options(
        name=name,
        lifetime="detached" if lane.outlives_scheduler else None,
        num_cpus=lane.cpus,
        num_gpus=lane.gpus,
        resources=lane.resources,
    )
    return name, actors.remote(name, msgspec.msgpack.encode(setup))


def find_actors(lane: str) -> dict[str, Any]:
    """Return the handles of a lane's actors by name, including those that wait for resources."""
    actors = {}
    for name in ray.util.list_named_actors():
        if re.fullmatch(rf"{re.escape(lane)}(-[0-9a-f]{{6}}){{2}}", name):
            with suppress(ValueError):  # it has died since
                actors[name] = ray.get_actor(name)
    return actors


def remove_actors(name: str, lane: RayLane) -> list[str]:
    """Kill a lane's detached actors, and return their names. Raises `InvalidInput` if Ray cannot be reached."""
    try:
        connect(lane, upload=False)
    except (ConnectionError, ValueError, RuntimeError, RayError) as error:
        raise InvalidInput("address", str(error)) from None
    try:
        actors = find_actors(name)
        for actor in actors.values():
            ray.kill(actor)
        return sorted(actors)
    finally:
        ray.shutdown()
