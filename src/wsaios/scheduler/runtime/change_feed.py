"""Tells subscribers which tasks, batches and runs a commit has changed."""

from collections.abc import Callable, Iterator, Sequence
from secrets import randbits

from wsaios.kernel.chats.records import CHATS, is_call_or_note, part_of, task_of
from wsaios.kernel.ports.engine import ProgressReport
from wsaios.kernel.ports.events import Event, Reported
from wsaios.kernel.ports.ledger import Commit
from wsaios.kernel.workflows.run import WHOLE

Wake = Callable[[], None]


def items_of(run_id: int) -> int:
    """Return the id under which the feed announces that items of a run's `foreach` steps have finished."""
    return -run_id


class TurnRevisions:
    """Numbers the changes of a turn, so that a reader can ask what has changed since the last one it knows."""

    def __init__(self) -> None:
        # No reader has this number from an earlier leader.
        self.current = 1 + randbits(48)
        self._last_other = self.current
        self._written: dict[str, tuple[int, bool]] = {}

    def note_task(self) -> None:
        """Count a change of the turn's task, which may now wait for something else."""
        self.current += 1

    def note_record(self, part: str, *, exists: bool) -> None:
        """Count the writing or the deletion of one of the turn's records."""
        if is_call_or_note(part):
            self.current += 1
            self._written[part] = self.current, exists
        else:
            self.note_other()

    def note_other(self) -> None:
        """Count a change after which the turn has to be read whole, such as its end."""
        self.current += 1
        self._last_other = self.current
        self._written.clear()

    def written_since(self, revision: int) -> dict[str, bool] | None:
        """Return `TextPage.written` for a reader who has this revision."""
        if not self._last_other <= revision <= self.current:
            return None
        return {part: exists for part, (written_at, exists) in self._written.items() if written_at > revision}


class ChangeFeed:
    """Wakes the subscribers of whatever changed, after the commit.

    Nothing is queued: a subscriber reads the current state when it is ready to, so a slow one costs no memory.
    Subscribers do not count as waiting callers, so `Linger` may still delay commits.

    Attributes:
        turns: The turns whose changes it counts, by task.
    """

    def __init__(self) -> None:
        self.subscribers: dict[int, set[Wake]] = {}
        self.turns: dict[int, TurnRevisions] = {}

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
        if not (self.subscribers or self.turns):
            return
        changed = set(_changed(commit, events))
        for task in self.turns.keys() & changed:
            self.turns[task].note_task()
        for change in commit.records:
            if change.collection == CHATS:
                task = task_of(change.key)
                changed.add(task)
                if task in self.turns:
                    self.turns[task].note_record(part_of(change.key), exists=change.value is not None)
        for work_id in self.subscribers.keys() & changed:
            self.wake(work_id)

    def wake(self, work_id: int) -> None:
        """Wake the subscribers of one task, batch or run."""
        for wake in self.subscribers.get(work_id, ()):
            wake()

    def missed(self) -> None:
        """Wake every subscriber, because changes may have been missed or no more will be reported."""
        for turn in self.turns.values():
            turn.note_other()
        for wakes in self.subscribers.values():
            for wake in wakes:
                wake()


def _changed(commit: Commit, events: Sequence[Event]) -> Iterator[int]:
    for rows in (commit.updated, commit.replayed, commit.ended, commit.batches, commit.runs):
        yield from (row.id for row in rows)
    yield from _runs_with_changed_steps(commit)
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
