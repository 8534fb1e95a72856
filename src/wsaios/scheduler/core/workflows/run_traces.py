"""The trace contexts that runs were started with. Each is a record, so that it survives a restart."""

from typing import Final

from wsaios.kernel.ports.ledger import QueryResult, RecordsByKey
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler.core.state.task_table import TaskTable

RUN_TRACES: Final = "run_traces"
_KEPT_US: Final = 7 * 86_400_000_000
"""How long the trace context of a finished run is kept, so that a retry of the run continues the same trace."""


class RunTraces:
    """Holds the ``traceparent`` of each unfinished run that has one, in `by_run`."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self.by_run: dict[int, str] = {}

    def begin(self, run: int, traceparent: str | None) -> None:
        """Store a new run's trace context."""
        if traceparent is not None:
            self.by_run[run] = traceparent
            self._table.commit.records.append(RecordChange(RUN_TRACES, str(run), traceparent.encode()))

    def load(self, run: int) -> None:
        """Load a run's trace context from the ledger, before any later query is answered."""

        def on_loaded(answer: QueryResult) -> None:
            self.by_run.update((run, record.value.decode()) for record in answer.records)

        self._table.ask(RecordsByKey(RUN_TRACES, (str(run),), self._table.now_us), on_loaded)

    def end(self, run: int) -> None:
        """Add the trace context of a finished run to the effects, for the trace exporter, and let its record expire."""
        table = self._table
        traceparent = self.by_run.pop(run, None)
        if traceparent is not None:
            table.effects.run_traces[run] = traceparent
            change = RecordChange(RUN_TRACES, str(run), traceparent.encode(), table.now_us + _KEPT_US)
            table.commit.records.append(change)
