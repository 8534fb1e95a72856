"""Propagation of a task's outcome to the tasks that depend on it."""

from functools import partial

from wsaios.kernel.ids import encode
from wsaios.kernel.states import State
from wsaios.kernel.task import Task
from wsaios.ports.ledger import Answer, ById, DependentsOf, DependentsOfMany
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import Propagation

_PIECE = 1000


class Dependencies:
    """Releases or cancels the dependents of finished tasks, in chunks, so memory does not grow with their number."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table

    def recover(self, parents: list[int]) -> None:
        """Resume the propagations that the previous owner left unfinished."""
        for parent in parents:
            self._table.ask(ById((parent,)), partial(self._found, parent))

    def release(self) -> None:
        """Fetch, in one query, the dependents of all tasks that finished in this step."""
        ended = {closed.outcome.id: State(closed.outcome.state) for closed in self._table.effects.closed}
        tellings = [self._begin(parent, ended[parent]) for parent in sorted(self._table.commit.releases)]
        if len(tellings) == 1:
            self._ask(tellings[0])
        elif tellings:
            parents = tuple(telling.parent for telling in tellings)
            self._table.ask(DependentsOfMany(parents, _PIECE), partial(self._tell_many, tellings))

    def _found(self, parent: int, answer: Answer) -> None:
        if answer.outcomes and parent not in self._table.tasks:
            self._ask(self._begin(parent, State(answer.outcomes[0].state)))

    def _begin(self, parent: int, state: State) -> Propagation:
        telling = self._table.telling[parent] = Propagation(parent, state)
        return telling

    def _ask(self, telling: Propagation) -> None:
        self._table.ask(DependentsOf(telling.parent, _PIECE), partial(self._tell, telling))

    def _tell(self, telling: Propagation, answer: Answer) -> None:
        whole = len(answer.links) < _PIECE
        self._apply(telling, answer.links, self._children(answer), whole=whole)

    def _tell_many(self, tellings: list[Propagation], answer: Answer) -> None:
        links: dict[int, list[tuple[int, int]]] = {}
        for link in answer.links:
            links.setdefault(link[0], []).append(link)
        cut = answer.links[-1][0] if len(answer.links) >= _PIECE else None
        children = self._children(answer)
        for telling in tellings:
            whole = cut is None or telling.parent < cut
            self._apply(telling, links.get(telling.parent, []), children, whole=whole)

    def _children(self, answer: Answer) -> dict[int, Task]:
        return {task.id: task for task in self._table.adopt(answer.tasks)}

    def _apply(
        self, telling: Propagation, links: list[tuple[int, int]], children: dict[int, Task], *, whole: bool
    ) -> None:
        table, parent = self._table, telling.parent
        if table.telling.get(parent) is not telling:
            return
        for link in links:
            table.commit.links_done.append(link)
            child = children.get(link[1])
            if child is not None and child.id not in table.ended_now:
                self._one(child, parent, telling.state)
        if whole:
            del table.telling[parent]
            table.commit.releases_done.append(parent)
        else:
            self._ask(telling)

    def _one(self, child: Task, parent: int, state: State) -> None:
        table = self._table
        if state != State.SUCCEEDED:
            # Leave `dependencies_left` unchanged: a non-zero count records that a dependency never succeeded.
            table.close(child, State.CANCELLED, f"dependency {encode(parent)} is {state.word}", fence=True)
            return
        child.body.dependencies_left = max(0, child.body.dependencies_left - 1)
        table.touch(child)
        if child.body.dependencies_left or child.state != State.PENDING:
            return
        if child.due_us is None or child.due_us <= table.now_us:
            child.due_us = None
            table.move(child, State.READY, "its dependencies succeeded")
            table.executor.offer(child, table.shards[child.shard])
