"""Print the tasks that ``wsaios task list`` has found."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from msgspec.structs import replace

from wsaios.cli.common.views import task_lines
from wsaios.cli.terminal.output import plain, print_json, print_lines
from wsaios.cli.terminal.streams import print_stderr
from wsaios.kernel.errors import UnknownTask
from wsaios.kernel.reports.views import Status
from wsaios.scheduler.requests import MAX_LIST
from wsaios.sdk.client.client import Client

_SLOW_ANSWER_S: Final = 0.5


def tasks_that_need_attention(
    listing: Callable[..., list[Status]], states: tuple[str, ...], after: str | None, limit: int
) -> list[Status]:
    """Read pages from ``listing(states, after=…, limit=…)`` until `limit` tasks need attention, or there are no more.

    A function whose child was lost counts as lost, so that the failed ones are all safe to replay.
    """
    wanted = states or ("failed", "lost")
    matches: list[Status] = []
    while len(matches) < limit and (page := listing(tuple({*wanted, "failed"}), after=after, limit=MAX_LIST)):
        failures = (task for task in page if task.needs_attention)
        matches += [task for task in failures if ("lost" if task.has_lost_child else task.state) in wanted]
        after = page[-1].id
    return matches[:limit]


def print_tasks(
    client: Client, tasks: list[Status], *, limit: int, ids: bool, show_arguments: bool, as_json: bool
) -> None:
    """Print the ids, a JSON list or a table, and how to continue if the list is full."""
    if ids:
        print_lines(task.id for task in tasks)
        if len(tasks) == limit:
            print_stderr(f"wsaios: there may be more; use --after {tasks[-1].id}")
        return
    tasks = _with_lanes(client, tasks)
    arguments = [_arguments_of(client, task) for task in tasks] if show_arguments else None
    if as_json:
        documents = [plain(task) for task in tasks]
        for document, given in zip(documents, arguments or (), strict=False):
            document["arguments"] = given
        print_json(documents)
        return
    print_lines(task_lines(tasks, arguments))
    if len(tasks) == limit:
        print_lines([f"… there may be more; use --after {tasks[-1].id}"])


def _with_lanes(client: Client, tasks: list[Status]) -> list[Status]:
    """Fill in the lanes that tasks have from their handlers, asking about one task of each handler.

    Only a running scheduler knows those lanes. On PostgreSQL it answers a request for a status, but not for a list.
    """
    lanes = {}
    for handler, task in {task.handler: task for task in tasks if not task.lane}.items():
        asked_s = time.monotonic()
        with suppress(UnknownTask):
            status = client.status(task.id)
            if status.handler == handler:
                lanes[handler] = status.lane
        if not lanes.get(handler) and time.monotonic() - asked_s > _SLOW_ANSWER_S:
            # The scheduler is not responding, so each further request would wait for its timeout too.
            break
    return [replace(task, lane=task.lane or lanes.get(task.handler, "")) for task in tasks]


def _arguments_of(client: Client, task: Status) -> dict[str, Any] | None:
    try:
        return client.arguments(task.id)
    except UnknownTask:  # it has just been pruned
        return None
