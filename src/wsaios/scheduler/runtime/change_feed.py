"""Tells subscribers which tasks, batches and runs a commit has changed."""

from collections.abc import Callable, Iterator, Sequence

from wsaios.kernel.chats.records import CHATS, task_of
from wsaios.kernel.ports.engine import ProgressReport
from wsaios.kernel.ports.events import Event, Reported
from wsaios.kernel.ports.ledger import Commit
from wsaios.kernel.workflows.run import WHOLE

Wake = Callable[[], None]


def items_of(run_id: int) -> int:
    """Return the id under which the feed announces that items of a run's `foreach` steps have finished."""
    return -run_id


class ChangeFeed:
    """Wakes the subscribers of whatever changed, after the commit.

    Nothing is queued: a subscriber reads the current state when it is ready to, so a slow one costs no memory.
    Subscribers do not count as waiting callers, so `Linger` may still delay commits.
    """

    def __init__(self) -> None:
        self.subscribers: dict[int, set[Wake]] = {}

    def subscribe(self, work_id: int, wake: Wake) -> None:
        """Call `wake` whenever this task, batch or run changes. A step's progress report does not change its run."""
        self.subscribers.setdefault(work_id, set()).add(wake)

    def unsubscribe(self, work_id: int, wake: Wake) -> None:
        """Undo `subscribe`."""
        wakes = self.subscribers[work_id]
        wakes.discard(wake)
        if not wakes:
            del self.subscribers[work_id]

    def committed(self, commit: Commit, events: Sequence[Event]) -> None:
        """Wake the subscribers of what a commit wrote, and of the tasks whose progress its events reported."""
        if not self.subscribers:
            return
        for work_id in self.subscribers.keys() & _changed(commit, events):
            self.wake(work_id)

    def wake(self, work_id: int) -> None:
        """Wake the subscribers of one task, batch or run."""
        for wake in self.subscribers.get(work_id, ()):
            wake()

    def missed(self) -> None:
        """Wake every subscriber, because changes may have been missed or no more will be reported."""
        for wakes in self.subscribers.values():
            for wake in wakes:
                wake()


def _changed(commit: Commit, events: Sequence[Event]) -> Iterator[int]:
    for rows in (commit.updated, commit.replayed, commit.ended, commit.batches, commit.runs):
        yield from (row.id for row in rows)
    yield from _runs_with_changed_steps(commit)
    yield from (task_of(change.key) for change in commit.records if change.collection == CHATS and change.value)
    for component, key, _ in commit.facts:
        if component == "pause" and key.startswith("batch:"):
            yield int(key.removeprefix("batch:"))
    for event in events:
        if type(event) is Reported:
            yield from (report.task for report in event.reports if type(report) is ProgressReport)


def _runs_with_changed_steps(commit: Commit) -> Iterator[int]:
    yield from (step.run for step in commit.steps)
    yield from (run_id for run_id, _, _ in commit.steps_gone)
    # A step's row is not written again when its task changes.
    changed = (task.body.step for task in (*commit.updated, *commit.replayed) if task.body.step is not None)
    yield from (run_id for run_id, _, item in changed if item == WHOLE)
    ended = (outcome.body.step for outcome in commit.ended if outcome.body.step is not None)
    yield from (run_id if item == WHOLE else items_of(run_id) for run_id, _, item in ended)
