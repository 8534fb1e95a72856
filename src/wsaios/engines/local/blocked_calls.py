"""Report the calls that keep their slots while they wait for other tasks.

Such a call must not count towards its tenant's limit, which those tasks are under too. If it waits for a model, it also
lends its slot to calls of models, which may run in the same lane.
"""

from concurrent.futures import Future

from wsaios.engines.invoke.execution import Execution, Key
from wsaios.engines.local.process.lane import ProcessLane
from wsaios.engines.local.thread_lane import ThreadLane
from wsaios.engines.local.tracker import Tracker
from wsaios.kernel.tasks.task import MODEL


class BlockedCalls:
    """Counts the open waits of each such call. Any thread may use this."""

    def __init__(self, tracker: Tracker) -> None:
        self._tracker = tracker
        self._changes = tracker.mailbox(self._change)
        self._with_extra_slot: set[Execution] = set()

    def begin(self, key: Key, *, for_model: bool) -> Future[None]:
        """Record a wait of an attempt, which lasts until the returned future is cancelled."""
        wait = Future[None]()
        if (run := self._tracker.running.get(key)) is not None:
            self.track_wait(run, waiting=True, for_model=for_model)
            wait.add_done_callback(lambda _: self.track_wait(run, waiting=False, for_model=for_model))
        return wait

    def track_wait(self, run: Execution, *, waiting: bool, for_model: bool = False) -> None:
        """Record the start or end of one wait."""
        self._changes.post((run, waiting, for_model))

    def _change(self, change: tuple[Execution, bool, bool]) -> None:
        run, waiting, for_model = change
        step = 1 if waiting else -1
        if for_model:
            run.model_waits += step
            self._resize_lane(run)
        else:
            run.blocked_waits += step
        waits = run.model_waits if for_model else run.blocked_waits
        is_first_or_last = waits == (1 if waiting else 0)
        if is_first_or_last and not run.closed:
            self._tracker.track_wait(run, waiting=waiting, tenant_only=not for_model, to_models=for_model)

    def _resize_lane(self, run: Execution) -> None:
        """Give the lane one more thread or process during the wait, if a model of this engine may need it."""
        if not isinstance(run.lane, ThreadLane | ProcessLane):
            return
        if run in self._with_extra_slot:
            if not run.model_waits:
                self._with_extra_slot.remove(run)
                run.lane.add_slots(-1)
        elif run.model_waits and self._has_plain_model():
            self._with_extra_slot.add(run)
            run.lane.add_slots(1)

    def _has_plain_model(self) -> bool:
        return any(handler.name.startswith(MODEL) and not handler.coroutine for handler in self._tracker.handlers)
