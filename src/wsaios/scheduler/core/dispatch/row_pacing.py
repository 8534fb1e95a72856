"""Pacing the rows of a function that calls models, so that they finish in order and few of them wait in memory.

A row releases its slot while it waits for a model. Slots alone would therefore let every row of a batch start.
"""

from typing import Final

import msgspec

from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import ExpectModelCalls
from wsaios.kernel.ports.ledger import ById
from wsaios.kernel.states import ENDED, State
from wsaios.kernel.tasks.limit import MANY
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.stage import queue_of
from wsaios.kernel.tasks.task import MODEL, Batch, Flag, Task
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.core.state.task_table import TaskTable

FIRST_LIMIT: Final = 64
_TICK_US: Final = 50_000
_TICKS_TO_DOUBLE: Final = 10
"""The limit doubles after so many ticks in which rows were held although their models had room.

Before a batch's first model call it doubles at every tick, so a function that calls none soon fills its lane. A
late tick counts only once, because more rows would not help a scheduler that is short of CPU time.
"""
STALL_US: Final = 2_000_000
ROWS_PER_STALL: Final = 32
"""So many more rows may start for each `STALL_US` in which the oldest waiting call has not started."""
_TIE_BREAK_US: Final = 1024


class _Pace(msgspec.Struct):
    """The pacing of one batch. It is only in memory, and a new scheduler begins again with `FIRST_LIMIT`.

    Attributes:
        limit: The most working rows and waiting calls together, unless a model has stalled.
        has_called: A model call below the batch has waited, or a model has been loaded for one.
        ticks: The ticks that have begun since the limit last changed, or since many calls last waited.
        tick_ends_us: When the last of them ends; None until the commit in which it began is durable.
        oldest_call: The smallest id of a call at the front of a window.
        oldest_since_us, ended_before: The time, and the number of finished rows, when it became that call.
    """

    limit: int = FIRST_LIMIT
    has_called: bool = False
    ticks: int = 0
    tick_ends_us: int | None = 0
    oldest_call: int = 0
    oldest_since_us: int = 0
    ended_before: int = 0


class RowPacing:
    """Bounds the sum of a batch's rows that are working, and its model calls that wait to start.

    This needs no knowledge of what limits a model. Rows are never held for good, whatever they wait for: the bound
    doubles while the models have room, and it rises steadily while one of them is stalled.

    Attributes:
        check_at_us: By shard id, when `wake` must check each held window again although no event arrives.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._executor = table.executor
        self._paces: dict[int, _Pace] = {}
        self._expected: ExpectModelCalls | None = None
        self.check_at_us: dict[int, int] = {}

    def expect_calls(self, event: ExpectModelCalls) -> None:
        """Pace rows even before their first model call."""
        self._expected = event

    def rows_allowed(self, window: ShardWindow) -> int:
        """Return how many rows of a batch may start. If that is none, `wake` unparks the window later."""
        shard = window.shard
        if shard.handler.startswith(MODEL) or not self._executor.handlers[shard.handler].reports_usage:
            return MANY
        batch = self._table.batches.get(shard.batch)
        if batch is None or (self._expected is None and "started_work" not in batch.meta):
            return MANY
        head = window.head()
        queue = queue_of(batch.meta, batch.handler, shard.handler)
        # Rows that would expire, or overflow the queue of their stage, must not be lost because they were held.
        if head is None or head.expires_us is not None or (queue is not None and queue.overflow != "wait"):
            return MANY
        return self._room(batch, window) or int(_has_begun(head))

    def wake(self) -> bool:
        """Unpark the held windows that may start a row, and return whether there are any."""
        shard_ids = list(self.check_at_us)
        self.check_at_us.clear()
        has_woken = False
        for window in map(self._executor.windows.get, shard_ids):
            if window is not None and window.parked is Parked.MODELS_BUSY and self.rows_allowed(window):
                self._executor.unpark(window)
                has_woken = True
        return has_woken

    def _room(self, batch: Batch, window: ShardWindow) -> int:
        """Return how many new rows may start. If none may, note when to check again."""
        lane_slots = self._executor.slots.slots(window.lane)
        now_us = self._table.now_us
        pace = self._pace_of(batch)
        calls = self._windows_of_calls(batch) if "started_work" in batch.meta else []
        is_loading = self._expected is not None and self._expected.loading
        if not pace.has_called and (calls or is_loading):
            pace = self._paces[batch.id] = _Pace(has_called=True)
        if not pace.has_called and (self._expected is None or pace.limit > lane_slots):
            return MANY
        waiting = sum(map(self._count_calls, calls))
        is_busy = is_loading or waiting > pace.limit // 4
        if is_busy:
            pace.ticks = 0
        room = pace.limit + self._rows_beside_stall(batch, calls) - waiting - self._count_working_rows(window)
        if room <= 0 and not is_busy:
            room += self._tick(pace)
        if room <= 0:
            tick_ends_us = None if is_busy else pace.tick_ends_us
            self.check_at_us[window.shard.id] = tick_ends_us or now_us + STALL_US
        return max(0, room)

    def _tick(self, pace: _Pace) -> int:
        """Note that rows are held although their models have room. Return by how much that raises the limit."""
        table = self._table
        if pace.tick_ends_us is None or table.now_us < pace.tick_ends_us:
            return 0
        added = 0
        if pace.ticks >= (_TICKS_TO_DOUBLE if pace.has_called else 1):
            added = pace.limit
            pace.limit += added
            pace.ticks = 0
        pace.ticks += 1
        pace.tick_ends_us = None

        def committed(_: object) -> None:
            pace.tick_ends_us = table.now_us + _TICK_US

        # Rows begin only after the commit that starts them, which is also when this empty query is answered.
        table.ask(ById(()), committed)
        return added

    def _pace_of(self, batch: Batch) -> _Pace:
        if batch.id not in self._paces:
            self._paces = {key: pace for key, pace in self._paces.items() if key in self._table.batches}
            self._paces[batch.id] = _Pace()
        return self._paces[batch.id]

    def _windows_of_calls(self, batch: Batch) -> list[ShardWindow]:
        """Return the windows in which model calls from anywhere below a batch's rows wait."""
        account = encode(batch.id, "batch")
        accounts_of = self._table.lineages.accounts_of
        windows = self._executor.model_windows.values()
        return [window for window in windows if window.position() and account in accounts_of(window.shard)]

    def _count_working_rows(self, window: ShardWindow) -> int:
        """Return how many rows have a slot, or have released it for a first call that is not queued yet."""
        slots = self._executor.slots
        count = 0
        for task_id, fence in slots:
            call = slots.reservation((task_id, fence))
            row = self._table.tasks.get(task_id)
            if call is not None and row is not None and row.shard == window.shard.id:
                count += not (call.released_for and row.body.flags & Flag.STARTED_WORK)
        return count

    def _count_calls(self, window: ShardWindow) -> int:
        """Return how many calls wait in a window. The tasks of a micro-batch count as one."""
        spec = self._executor.handlers.get(window.shard.handler)
        return max(1, window.ready(len(window)) // (spec.batch_size if spec else 1))

    def _rows_beside_stall(self, batch: Batch, calls: list[ShardWindow]) -> int:
        """Return how many rows may start beyond the limit, because they may not need the model that calls wait for.

        Each row that has finished since the oldest call came to the front has done without that model, and lets two
        more start. A few more start as time passes, since the first rows may all need it.
        """
        now_us = self._table.now_us
        pace = self._paces[batch.id]
        ended = sum(batch.ended.values())
        oldest_call = min((head.id for window in calls if (head := window.head())), default=0)
        if not oldest_call or oldest_call != pace.oldest_call:
            pace.oldest_call = oldest_call
            pace.oldest_since_us = now_us
            pace.ended_before = ended
        return 2 * max(0, ended - pace.ended_before) + ROWS_PER_STALL * ((now_us - pace.oldest_since_us) // STALL_US)


def _has_begun(row: Task) -> bool:
    """Return whether a ready row continues after a failed attempt or a suspension."""
    body = row.body
    return body.attempts > 0 or (body.durable is not None and bool(body.durable.waits))


def order_call_by_row(table: TaskTable, row: Task, call: Task) -> None:
    """Sort a row's model call as if it had been submitted when the row started, so that earlier rows finish first."""
    started_us = table.now_us
    for state, at_us, _, _ in reversed(row.body.history):
        if state in ENDED:
            # The row has been replayed since.
            break
        if state == State.RUNNING:
            started_us = at_us
    # Rows that start together have consecutive ids. With equal keys, they would all advance one call at a time.
    accepted_us = started_us + row.id % _TIE_BREAK_US
    shard = table.shards[call.shard]
    key = table.executor.sort_key(shard, msgspec.structs.replace(call.body, accepted_us=accepted_us), table.now_us)
    table.executor.move(call, shard, key)
