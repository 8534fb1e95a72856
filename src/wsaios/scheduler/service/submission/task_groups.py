"""Gather the single tasks that many callers submit at the same moment, so that they reach the core in one event."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from msgspec.structs import replace

from wsaios.definitions.calls import TaskBuilder
from wsaios.kernel.ports.events import SubmitGroup
from wsaios.kernel.tasks.signature import check_names
from wsaios.kernel.tasks.task import MODEL, HandlerSpec, NewTask
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.posting import post

BuildTask = Callable[[str, Mapping[str, object], Mapping[str, Any]], NewTask]
_OWN_OPTIONS: Final = frozenset({"idempotency_key", "traceparent"})
"""The options that usually differ from task to task, and on which the check of no other option depends."""


def shared_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return those of a task's options that belong to its template."""
    return {name: value for name, value in options.items() if name not in _OWN_OPTIONS}


@dataclass
class _Group[Caller]:
    callers: list[Caller] = field(default_factory=list)
    tasks: list[NewTask] = field(default_factory=list)
    size_bytes: int = 0


class TaskGroups[Caller]:
    """The tasks that are submitted within one callback of the event loop, each with a value that names its caller.

    Tasks with idempotency keys are a group of their own, because they wait for a query, and the others need not.

    Args:
        room: Returns how many more tasks, and how many more bytes of arguments, may be pending.
        payload_bytes: The maximum size of a task's arguments.
        takes_keys: Whether the core decides on idempotency keys. Otherwise the intake does.
    """

    def __init__(
        self,
        loop: Loop,
        build: BuildTask,
        builder: TaskBuilder,
        spec_of: Callable[[str], HandlerSpec | None],
        room: Callable[[], tuple[int, int]],
        payload_bytes: int,
        *,
        takes_keys: bool,
    ) -> None:
        self._loop = loop
        self._build = build
        self._builder = builder
        self._spec_of = spec_of
        self._room = room
        self._payload_bytes = payload_bytes
        self._takes_keys = takes_keys
        self._without_keys: _Group[Caller] = _Group()
        self._with_keys: _Group[Caller] = _Group()
        self._rows_left = 0
        self._bytes_left = 0

    def template(self, handler: str, arguments: Mapping[str, object], options: Mapping[str, Any]) -> NewTask | None:
        """Check a call with `shared_options`, and return its task. Return None if such tasks cannot be grouped.

        Raises:
            InvalidInput, UnknownLane: as for a single submission.
        """
        if handler.startswith(MODEL) or not self._loop.running():
            return None
        template = self._build(handler, arguments, options)
        return None if template.order_key or template.depends_on else template

    def add(
        self,
        caller: Caller,
        template: NewTask,
        arguments: Mapping[str, object],
        payload: bytes,
        options: Mapping[str, Any],
    ) -> bool:
        """Add a task like `template`, with these arguments and its own options. `payload` is the arguments as JSON.

        Return False if it has to be submitted alone, which may fail.

        Raises:
            InvalidInput: an argument or option is invalid.
        """
        if not (self._without_keys.tasks or self._with_keys.tasks):
            self._rows_left, self._bytes_left = self._room()
        size_bytes = len(payload)
        if self._rows_left <= 0 or size_bytes > self._bytes_left or size_bytes > self._payload_bytes:
            return False
        if (spec := self._spec_of(template.handler)) is not None:
            check_names(arguments, spec)
        task = replace(template, payload=payload)
        group = self._without_keys
        if options and (own_names := _OWN_OPTIONS.intersection(options)):
            # None of them is a time.
            self._builder.choose(task, {name: options[name] for name in own_names}, now_us=0)
            if task.idempotency_key:
                if not self._takes_keys:
                    return False
                group = self._with_keys
        group.callers.append(caller)
        group.tasks.append(task)
        group.size_bytes += size_bytes
        self._rows_left -= 1
        self._bytes_left -= size_bytes
        return True

    def post(self) -> list[tuple[list[Caller], asyncio.Future[list[int | Exception]]]]:
        """Post the tasks added so far. Return the callers of each group, and a future with an id or error for each."""
        groups = [group for group in (self._without_keys, self._with_keys) if group.tasks]
        if groups:
            self._without_keys = _Group()
            self._with_keys = _Group()
        return [(group.callers, self._post_group(group)) for group in groups]

    def _post_group(self, group: _Group[Caller]) -> asyncio.Future[list[int | Exception]]:
        return post(self._loop, lambda token: SubmitGroup(token, group.tasks), len(group.tasks), group.size_bytes)
