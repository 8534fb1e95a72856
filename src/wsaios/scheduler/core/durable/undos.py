"""Store the undos of `Context.on_cancel`, and turn those of a cancelled task into tasks.

An undo is a step of the kind ``undo``. It is ``waiting`` while it is open, and ``succeeded`` once its block has ended
or its task has been submitted. In the second case it has that task as its `child`.
"""

from collections.abc import Iterable
from typing import Final

import msgspec

from wsaios.kernel.costs.accounts import Lineage, kind_of
from wsaios.kernel.functions.durable import KEPT, Durable, StepRecord, kept_key
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.order_keys import Behind
from wsaios.kernel.tasks.task import NewTask, Outcome
from wsaios.scheduler.core.durable.store import Store
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.admission import Admission

_decode_call: Final = msgspec.msgpack.Decoder(NewTask).decode


def open_undo(step: StepRecord, call: NewTask, durable: Durable) -> None:
    """Put into a new step the task that it would submit."""
    durable.undos += 1
    step.undo_number = durable.undos
    step.undo = msgspec.msgpack.encode(call)


def is_open_undo(step: StepRecord) -> bool:
    """Return whether a step is an undo whose block has not ended, and that has not been submitted."""
    return step.kind == "undo" and step.state == "waiting"


class Undos:
    """Submits undos, each in the commit that marks its step, so that none is submitted twice."""

    def __init__(self, table: TaskTable, store: Store, admission: Admission) -> None:
        self._table = table
        self._store = store
        self._admission = admission

    def protect(self, task_id: int, above: tuple[str, ...]) -> None:
        """Keep a cancelled task, and the batches and runs above it, from being deleted with its open undos."""
        self._table.commit.records += [RecordChange(KEPT, key, b"") for key in _kept_keys(task_id, above)]

    def release(self, task_id: int, above: tuple[str, ...]) -> None:
        """Reverse `protect`."""
        self._table.commit.records += [RecordChange(KEPT, key, None) for key in _kept_keys(task_id, above)]

    def submit(self, outcome: Outcome, above: tuple[str, ...], steps: Iterable[tuple[str, StepRecord]]) -> list[int]:
        """Submit the open undos among a cancelled task's steps, and return the ids of their tasks.

        `above` is the work that has started the cancelled task, and `steps` are pairs of a key and a record.
        """
        undos = [(key, step) for key, step in steps if is_open_undo(step)]
        undos.sort(key=lambda undo: undo[1].undo_number, reverse=True)
        # Their usage counts for the work above them, but without its accounts no cap can stop them.
        lineage = Lineage(above).below(encode(outcome.id), capped=False)
        order_key = _order_key(outcome, len(undos))
        for place, (key, step) in enumerate(undos):
            call = _decode_call(step.undo)
            call.lineage = lineage
            call.order_key = order_key
            task = self._admission.accept_undo(call, Behind(outcome.id, place))
            task.body.durable = Durable(undoes=outcome.id)
            self._table.commit.records.append(RecordChange(KEPT, kept_key(task.id, outcome.id), b""))
            step.state = "succeeded"
            step.ended_us = self._table.now_us
            step.child = task.id
            step.cleans_up = True
            step.undo = b""
            self._store.put_step(outcome.id, key, step)
        return [step.child for _, step in undos]


def _kept_keys(task_id: int, above: tuple[str, ...]) -> list[str]:
    batches = [decode(name, "batch") for name in above if kind_of(name) == "batch"]
    runs = [decode(name, "run") for name in above if kind_of(name) == "run"]
    return [kept_key(work, task_id) for work in (task_id, *batches, *runs)]


def _order_key(outcome: Outcome, count: int) -> str:
    """Return the order key under which a task's undos run one after another."""
    if outcome.body.turn is not None:
        return outcome.body.turn.key
    return f"undo:{encode(outcome.id)}" if count > 1 else ""
