"""The ``[celery.NAME]`` tables: existing Celery applications, whose tasks run on their own workers."""

from collections.abc import Mapping
from typing import Annotated

import msgspec

from wsaios.config.addresses.brokers import REDIS, check_address
from wsaios.config.convert import check_table, convert, key_path
from wsaios.config.sections.attempt_options import check_attempt_options
from wsaios.config.sections.lanes import BUILT_IN_LANES, LaneConfig, LocalLane, routes_of
from wsaios.definitions.calls import check_name
from wsaios.kernel.errors import InvalidInput


class CeleryApp(msgspec.Struct, frozen=True, kw_only=True):
    """An existing Celery application.

    ``task_routes`` doesn't apply, so add one section for each `queue`. On RabbitMQ, tasks wait until your application
    has declared the queue. The scheduler polls for results at intervals of up to a second.

    Celery's own retries all count as one attempt. If someone else revokes a task, it fails with ``Revoked``, or is sent
    again if a previous scheduler had sent it. Queued messages expire at the timeout, except for Celery's own retries.
    While the broker or backend is down, tasks wait without using up attempts, but at-most-once tasks fail if they can't
    be sent. After a restart, the next scheduler waits for the results of the tasks that were sent.

    Attributes:
        broker: The address of its broker.
        backend: The address of its result backend, which must be Redis.
        broker_env: The environment variable with the broker's address, instead of `broker`.
        backend_env: The environment variable with the backend's address, instead of `backend`.
        tasks: The names of its tasks, which become handlers.
        slots: The most tasks that are queued or running in Celery at a time.
        queue: The Celery queue that the tasks are sent to.
        terminate: Whether a cancel or timeout also ends the worker process that runs the task.
        options: The defaults of its tasks, such as ``timeout_s``.
    """

    broker: str = ""
    backend: str = ""
    broker_env: str | None = None
    backend_env: str | None = None
    tasks: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
    slots: Annotated[int, msgspec.Meta(ge=1)]
    queue: Annotated[str, msgspec.Meta(min_length=1)] = "celery"
    terminate: bool = False
    options: dict[str, object] = {}


def celery_config(path: str, section: object) -> dict[str, CeleryApp]:
    """Validate the ``celery`` section. Raises `InvalidInput` with the path of the offending key."""
    apps = {}
    for name, table in check_table(path, section).items():
        place = key_path(path, name)
        apps[check_name(place, name)] = app = convert(place, table, CeleryApp)
        check_address(f"{place}.broker", app.broker, app.broker_env)
        check_address(f"{place}.backend", app.backend, app.backend_env, REDIS)
        check_attempt_options(f"{place}.options", app.options)
    return apps


def with_app_lanes(lanes: Mapping[str, LaneConfig], apps: Mapping[str, CeleryApp]) -> dict[str, LaneConfig]:
    """Return `lanes` and a lane for each application. Raises `InvalidInput` if a lane or task name is in use."""
    all_lanes = dict(lanes)
    routed = routes_of(lanes)
    for name, app in apps.items():
        place = key_path("celery", name)
        if name in all_lanes or name in BUILT_IN_LANES:
            raise InvalidInput(place, "a lane already has this name; choose another")
        for task in app.tasks:
            if routed.setdefault(check_name(f"{place}.tasks", task), name) != name:
                raise InvalidInput(f"{place}.tasks", f"{task!r} is already in lane {routed[task]!r}")
        all_lanes[name] = LocalLane(app.slots, kind="async", handlers=app.tasks)
    return all_lanes
