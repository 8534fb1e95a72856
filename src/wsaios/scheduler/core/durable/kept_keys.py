"""Decide whether a function may keep its concurrency key while it waits for its children."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.costs.accounts import lineage_in
from wsaios.kernel.graphs import reachable
from wsaios.kernel.ids import encode
from wsaios.kernel.tasks.stage import queues
from wsaios.kernel.tasks.task import MODEL, Batch, Flag, Task
from wsaios.scheduler.core.state.task_table import TaskTable

_FACT: Final = "keyed_children"
_ANY_KEY: Final = ""
"""Stands for the keys of work that a task has submitted outside its steps, which is not followed."""


class _Holder(NamedTuple):
    """A task that holds a key. `has_submitted` is its `Flag.SUBMITTED_WORK`."""

    task: int
    key: str
    has_submitted: bool


class _Child(msgspec.Struct):
    """An unfinished child, task or batch, of a function that has a concurrency key. The field names are stored.

    Attributes:
        keys: The concurrency keys with which it, or work below it, was submitted.
        needs_release: The function must do without its key until this child ends.
        is_stored: It has a fact. A call of a model needs none as long as there is nothing to say about it.
    """

    parent: int
    keys: list[str] = []
    needs_release: bool = False
    is_stored: bool = False


class KeptKeys:
    """Follows the work below each such function, to tell when keeping the key could make it wait for ever.

    That is so if work below it queues for the function's own key, or for one whose holder may in turn be waiting for
    that key. It is also so if that work waits for something that any task might provide: an event, a dependency or its
    turn under an order key. A long sleep also releases the key, as it would in the function itself.

    The children that release 0.16.0 started are unknown here, so their parents release their keys.
    """

    def __init__(
        self, table: TaskTable, facts: Iterable[tuple[str, str, Any]], has_queue: Callable[[str], bool]
    ) -> None:
        """Load the stored children. `has_queue` says whether any task is queuing for a key."""
        self._table = table
        self._has_queue = has_queue
        self._children: dict[str, _Child] = {}
        self._names_by_parent: dict[int, set[str]] = {}
        self._names_by_key: dict[str, set[str]] = {}
        self._releasing: set[int] = set()
        for component, name, value in facts:
            if component == _FACT:
                self._add(name, msgspec.convert(value, _Child))

    @property
    def needs_checking(self) -> bool:
        """Whether `parents_to_release` may return any."""
        return bool(self._names_by_key or self._releasing)

    def may_keep(self, parent: int) -> bool:
        """Return whether a function has children, and may keep its key for all of them."""
        return parent in self._names_by_parent and not self.must_release(parent)

    def must_release(self, parent: int) -> bool:
        """Return whether one of a function's children needs it to release its key."""
        return any(self._children[name].needs_release for name in self._names_by_parent.get(parent, ()))

    def child_started(self, parent: Task, child: Task | Batch) -> None:
        """Begin to follow a new or replayed child, if its parent has a key that it may keep."""
        shard = self._table.shards[parent.shard]
        if not shard.concurrency_key or self._table.executor.handlers[shard.handler].keep_slot is False:
            return
        name = _name_of(child)
        self.child_ended(name)
        self._add(name, _Child(parent.id))
        handler = child.handler if isinstance(child, Batch) else self._table.shards[child.shard].handler
        if not handler.startswith(MODEL):
            self._store(name)
        self.note_work(child)

    def child_ended(self, name: str) -> None:
        """Forget the task or batch with this id, if it is being followed."""
        if (child := self._children.pop(name, None)) is None:
            return
        _remove(self._names_by_parent, child.parent, name)
        for key in child.keys:
            _remove(self._names_by_key, key, name)
        if child.is_stored:
            self._table.commit.facts.append((_FACT, name, None))

    def note_work(self, work: Task | Batch) -> None:
        """Note what a task or batch that has just been submitted or replayed may have to wait for."""
        if isinstance(work, Task) and (work.body.turn is not None or work.body.dependencies_left):
            self.note_open_wait(work)
            return
        for name in self._children_above(work):
            child = self._children[name]
            for key in self._keys_of(work).difference(child.keys):
                child.keys.append(key)
                self._names_by_key.setdefault(key, set()).add(name)
                self._store(name)

    def note_open_wait(self, task: Task) -> None:
        """Have the functions above a task release their keys, because there is no telling how long it will wait."""
        for name in self._children_above(task):
            self._release_for(name)

    def parents_to_release(self) -> set[int]:
        """Return the functions that have had to release their keys since the last call."""
        if queued := [key for key in self._names_by_key if self._has_queue(key)]:
            holders = list(self._holders())
            awaited = self._keys_awaited_by(holders)
            for key in queued:
                blockers = {key} | reachable([key], lambda held: awaited.get(held, ()))
                for task_id, held, _ in holders:
                    if held in blockers or _ANY_KEY in blockers:
                        for name in self._names_by_parent.get(task_id, set()) & self._names_by_key[key]:
                            self._release_for(name)
        parents = self._releasing
        self._releasing = set()
        return parents

    def _holders(self) -> Iterator[_Holder]:
        """Yield the tasks that hold a key and may be waiting for other work."""
        table = self._table
        for task_id, (key, _) in table.held_keys.by_task.items():
            if task_id in self._names_by_parent:
                yield _Holder(task_id, key, has_submitted=False)
        for ref in table.executor.slots:
            task = table.tasks.get(ref[0])
            reservation = table.executor.slots.reservation(ref)
            if task is not None and reservation is not None and reservation.key and task.body.flags & Flag.STARTED_WORK:
                yield _Holder(task.id, reservation.key, has_submitted=bool(task.body.flags & Flag.SUBMITTED_WORK))

    def _keys_awaited_by(self, holders: Iterable[_Holder]) -> dict[str, set[str]]:
        """Return, for each held key, the keys that the work below its holders may need."""
        awaited: dict[str, set[str]] = {}
        for task_id, key, has_submitted in holders:
            keys = awaited.setdefault(key, set())
            if has_submitted:
                keys.add(_ANY_KEY)
            for name in self._names_by_parent.get(task_id, ()):
                keys.update(self._children[name].keys)
        return awaited

    def _children_above(self, work: Task | Batch) -> list[str]:
        """Return the followed children among some work and its ancestors."""
        if not self._children:
            return []
        lineage = lineage_in(work.meta) if isinstance(work, Batch) else self._table.lineages.of(work)
        return [name for name in (*lineage.above, _name_of(work)) if name in self._children]

    def _keys_of(self, work: Task | Batch) -> set[str]:
        """Return the keys that some work needs, also in its later stages."""
        table = self._table
        if isinstance(work, Batch):
            shards = [shard for shard in table.shards.values() if shard.batch == work.id]
            stages = [queue.handler for queue in queues(work.meta)]
        else:
            shards = [table.shards[work.shard]]
            stages = list(work.body.then)
        specs = (table.executor.handlers.get(name) for name in (*stages, *(shard.handler for shard in shards)))
        defaults = {str(spec.calls.get("concurrency_key", "")) for spec in specs if spec is not None}
        return {*defaults, *(shard.concurrency_key for shard in shards)} - {""}

    def _release_for(self, name: str) -> None:
        child = self._children[name]
        if not child.needs_release:
            child.needs_release = True
            self._store(name)
            self._releasing.add(child.parent)
            self._table.active.functions = True

    def _add(self, name: str, child: _Child) -> None:
        self._children[name] = child
        self._names_by_parent.setdefault(child.parent, set()).add(name)
        for key in child.keys:
            self._names_by_key.setdefault(key, set()).add(name)

    def _store(self, name: str) -> None:
        child = self._children[name]
        child.is_stored = True
        self._table.commit.facts.append((_FACT, name, msgspec.to_builtins(child)))
        self._table.active.functions = True


def _name_of(work: Task | Batch) -> str:
    return encode(work.id, "batch" if isinstance(work, Batch) else "task")


def _remove[K](index: dict[K, set[str]], key: K, name: str) -> None:
    if (names := index.get(key)) is not None:
        names.discard(name)
        if not names:
            del index[key]
