"""Pausing the work of a command, such as ``batch run``, that is interrupted with Ctrl-C."""

from typing import Final

from wsaios.kernel.batches.batch_definition import INTERRUPTED, Stop
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Act, Interrupt, Scope
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.workflows.run import RunState
from wsaios.scheduler.core.dispatch.cycle import DispatchCycle
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import is_over
from wsaios.scheduler.core.workflows.runs import Runs

_STOP: Final = Stop(INTERRUPTED, "its command was interrupted")


class Interrupts:
    """Pauses a batch or run, with all that it has started. Repeating the command resumes it."""

    def __init__(self, table: TaskTable, cycle: DispatchCycle, runs: Runs) -> None:
        self._table = table
        self._cycle = cycle
        self._runs = runs

    def interrupt(self, event: Interrupt) -> None:
        """Pause the work, unless it is paused already or is ending."""
        table = self._table
        scope = event.scope
        batch = table.batches.get(scope.number)
        stops = self._cycle.stops
        if scope.kind == "run" and self._runs.is_running(scope.number):
            table.commands.set_interrupted(_name_of(scope), interrupted=True)
            # This replies once the run is paused, for which it may first have to be loaded.
            self._runs.act(Act(event.token, "pause", scope))
            return
        if batch is not None and not (is_over(batch) or stops.stopped(batch) or scope.key in table.paused):
            stops.stop(batch, _STOP)
            table.commands.set_interrupted(_name_of(scope), interrupted=True)
        table.reply(event.token)

    def end_interrupt(self, event: Act) -> bool:
        """If an operation is about interrupted work, clear the interrupt. Return True if this has replied to it.

        Call this before the operation is applied. Pausing interrupted work turns the interrupt into an ordinary pause,
        which the repeated command does not undo.
        """
        table = self._table
        scope = event.scope
        if event.verb == "replay":
            # Replayed work is no longer a command's, so the records of finished work must go first.
            table.commands.prune()
            return False
        if scope.kind not in {"batch", "run"} or not table.commands.is_interrupted(_name_of(scope)):
            return False
        table.commands.set_interrupted(_name_of(scope), interrupted=False)
        self._cycle.wake(Parked.OTHER_COMMAND)
        if event.verb != "pause":
            return False
        if scope.kind == "batch":
            # Without its stop, the batch is simply paused. The caller applies the pause and replies.
            table.batches[scope.number].meta.pop("stop", None)
            return False
        # The run is paused already, so only the reply is left.
        table.reply(event.token, int(RunState.PAUSED))
        return True


def _name_of(scope: Scope) -> str:
    return encode(scope.number, "run" if scope.kind == "run" else "batch")
