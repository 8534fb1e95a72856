"""Cancel, pause, resume and replay: immediately for one task, and in chunks for a batch, a lane or everything.

The *scope* of an operation says which tasks it affects, and a *scope key* names it as text, such as ``lane:NAME``.

Details of the design in docs/adr/0019:

- Bulk replays and cancels, called sweeps, proceed 1,000 tasks at a time and resume after a crash. Where two conflict,
  the later one wins. A sweep skips a task that was cancelled or replayed by its id after the sweep began.
- A bulk cancel first ends the tasks in memory and starts nothing meanwhile, so freed slots do not go to tasks about to
  be cancelled.
"""

from collections.abc import Iterable
from functools import partial
from itertools import count, pairwise
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import NotPossible, UnknownBatch, UnknownLane, UnknownTask
from wsaios.kernel.functions.durable import STEP_CHANGED
from wsaios.kernel.ids import IdRange, encode, of_ledger
from wsaios.kernel.models.cascade import is_held
from wsaios.kernel.ports.events import Act, OnlyState, Replayed, Scope, Token
from wsaios.kernel.ports.ledger import BatchById, ById, EndedAfter, LiveAfter, QueryResult
from wsaios.kernel.retry_choice import PASS_KEEP_STEPS, Rerun, pass_from_step
from wsaios.kernel.states import ENDED, State
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import Batch, BatchState, Failure, Flag, Outcome, Task, lane_of
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.core.state.chat_messages import chats_query, without_earlier_turns
from wsaios.scheduler.core.state.task_table import TaskTable, wake_key_waiters
from wsaios.scheduler.core.state.working_set import CALLED_OFF, is_finished
from wsaios.scheduler.core.tasks.dependencies import Dependencies
from wsaios.scheduler.core.tasks.stages import DROPPED

_CHUNK: Final = 1000
_ACCEPTED: Final = "accepted_steps"
"""The component of the facts that say, by handler, when a person last accepted the stored steps of its tasks."""
_NO_LANES: Final = frozenset[str](), frozenset[str]()
_FAILED_OR_LOST: Final = (int(State.FAILED), int(State.LOST))
_REPLAYABLE: Final = (*_FAILED_OR_LOST, int(State.CANCELLED))


class Sweep(msgspec.Struct):
    """A cancel or replay in progress over many tasks.

    Attributes:
        spans: The id ranges that remain to be scanned.
        met: The number of tasks affected so far.
        asked_us: When it was requested, or 0 if unknown. Tasks cancelled or replayed after that are left alone.
        but: The scopes that it skips, because a later, opposite request has taken them over; see `_overrule`.
        spared_from: If spared work has asked for a replay, the mark that each task gets; see `accounts/spared.py`.
        only, counts_lost, keep_steps, accepted_us: As in the request.
        skips_lost: A replay skips the tasks that `may_repeat_lost`, and counts them in `skipped_lost`.
        skips_went_on: It skips the tasks that `went_on_after_failure`, and counts them in `skipped_went_on`.
        key: The key of the fact in which it is stored. The names of these fields are stored too.
    """

    verb: str
    scope: Scope
    reason: str
    spans: list[tuple[int, int]]
    token: Token = None
    key: str = ""
    met: int = 0
    asked_us: int = 0
    but: list[Scope] = []
    spared_from: str = ""
    only: OnlyState | None = None
    counts_lost: bool = False
    skips_lost: bool = False
    skipped_lost: int = 0
    skips_went_on: bool = False
    skipped_went_on: int = 0
    keep_steps: bool = False
    accepted_us: int = 0

    @property
    def states(self) -> tuple[int, ...]:
        """The states of the finished tasks that a replay looks at."""
        if self.only == "cancelled":
            return (int(State.CANCELLED),)
        # A replay of a lane or of everything skips cancelled tasks, which users cancelled at unrelated times.
        return _REPLAYABLE if self.scope.kind == "batch" and self.only is None else _FAILED_OR_LOST

    def was_requested_before(self, at_us: int) -> bool:
        """Return whether the sweep was requested before `at_us`."""
        return 0 < self.asked_us < at_us

    def has_yet_to_reach(self, task_id: int) -> bool:
        """Return whether the sweep has yet to reach this task id."""
        return any(first <= task_id <= last for first, last in self.spans)


class TaskControl:
    """Applies cancel, pause, resume and replay requests.

    A sweep is stored as a fact until it completes, so it continues after a crash. When a cancel and a replay overlap,
    the later request wins, even if the earlier one is still in progress.
    """

    def __init__(self, table: TaskTable, dependencies: Dependencies, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Load the sweeps that the previous leader left unfinished from `facts`."""
        self._table = table
        self._dependencies = dependencies
        self._sweeps: dict[str, Sweep] = {}
        self._cancels_by_scope: dict[str, list[Sweep]] | None = None
        # `_unrefilled_shards` holds the shards that are not refilled because a cancel is in progress. `_sweeps_changed`
        # is set when a sweep ends or its scope shrinks.
        self._unrefilled_shards: set[int] = set()
        self._sweeps_changed = False
        self._accepted_us_by_handler: dict[str, int] = {}
        for component, key, value in facts:
            if component == "sweep":
                sweep = self._sweeps[key] = msgspec.convert(value, Sweep)
                sweep.key = key
            elif component == _ACCEPTED:
                self._accepted_us_by_handler[key] = value

    def act(self, event: Act) -> None:
        """Apply an operation, or start the query or sweep that will apply it."""
        scope = event.scope
        if scope.kind == "task":
            self._load_task_and_act(event)
        elif self._refuses_or_defers(event):
            return
        elif event.verb in {"pause", "resume"}:
            self._pause_or_resume(event)
        else:
            self._start_sweep(event)

    def accepted_us(self, task: Task) -> int:
        """Return a function's `StepPage.accepted_us`."""
        own_us = 0 if task.body.durable is None else task.body.durable.accepted_us
        return max(own_us, self._accepted_us_by_handler.get(self._table.shards[task.shard].handler, 0))

    def is_sweeping(self) -> bool:
        """Return whether a cancel or a replay of many tasks is in progress."""
        return bool(self._sweeps)

    def recover(self) -> None:
        """Resume the sweeps that the previous leader left unfinished."""
        for sweep in list(self._sweeps.values()):
            self._query_next_chunk(sweep)

    def cancel(self, task: Task, reason: str) -> None:
        """Cancel an unfinished task. A running attempt is asked to stop and can no longer commit."""
        if task.state == State.RUNNING:
            self._table.cancel_attempt(task)
        self._table.close(task, State.CANCELLED, reason, fence=True)

    def fail(self, task: Task, failure: Failure) -> None:
        """Fail an unfinished task for good, whatever its state. A running attempt is asked to stop."""
        table = self._table
        if task.state == State.RUNNING:
            table.cancel_attempt(task)
        elif task.state in {State.RETRYING, State.PAUSED}:
            # A task can't fail in these states.
            table.move(task, State.READY)
            table.executor.offer(task, table.shards[task.shard])
        table.close(task, State.FAILED, str(failure), failure=failure, fence=True)

    def cancel_ahead(self) -> tuple[frozenset[str], frozenset[str]]:
        """Cancel the in-memory tasks that a sweep in progress would reach later, so that they do not run meanwhile.

        Return two sets of lanes, as scope keys:

        - The lanes that have more such tasks than one step can cancel. They must not start anything yet.
        - The *stalled* lanes. They have an empty window that is not refilled until the cancel completes.
        """
        if not (self._sweeps or self._sweeps_changed or self._unrefilled_shards):
            return _NO_LANES
        self._unpark_skipped()
        return self._cancel_in_memory(), self._stalled_lanes()

    def _cancel_in_memory(self) -> frozenset[str]:
        """Cancel one chunk of the tasks that sweeps will reach. Return the lanes that have more, as scope keys."""
        if not self._cancel_sweeps():
            return frozenset()
        cancels_left = _CHUNK
        lanes_with_more = set()
        sweeps_by_shard: dict[int, list[Sweep]] = {}
        for task in list(self._table.tasks.values()):
            if task.shard not in sweeps_by_shard:
                sweeps_by_shard[task.shard] = self._sweeps_covering(task.shard)
            for sweep in sweeps_by_shard[task.shard]:
                if not sweep.has_yet_to_reach(task.id) or replayed_since(task, sweep.asked_us):
                    continue
                if cancels_left:
                    cancels_left -= 1
                    self._cancel_for(sweep, task)
                else:
                    lanes_with_more.add(Scope("lane", name=self._lane_of(task.shard)).key)
                break
        return frozenset(lanes_with_more)

    def will_cancel(self, window: ShardWindow) -> bool:
        """Return whether a sweep in progress will cancel this window's tasks, so that loading them is pointless.

        If a whole batch is being cancelled, also park its window so that it does not block other work.
        """
        shard = window.shard
        sweeps = self._sweeps_covering(shard.id) if self._cancel_sweeps() else []
        id_ranges = [IdRange(*part) for part in self._id_ranges(shard.batch)]
        if not sweeps:
            return False
        if id_ranges and not any(sweep.has_yet_to_reach(part.last) for sweep in sweeps for part in id_ranges):
            # The sweeps are past all rows of this batch, so they will cancel no more of them.
            return False
        if id_ranges and not window.parked and window.head() is None:
            cancels_whole_batch = any(all(sweep.has_yet_to_reach(part.last) for part in id_ranges) for sweep in sweeps)
            window.parked = Parked.CANCELLING if cancels_whole_batch else None
        self._unrefilled_shards.add(shard.id)
        return True

    def _stalled_lanes(self) -> frozenset[str]:
        """Return the lanes with a window that is empty only because it is not refilled, as scope keys."""
        windows = (self._table.executor.windows.get(shard_id) for shard_id in self._unrefilled_shards)
        empty = (window for window in windows if window is not None and not window.parked and window.head() is None)
        return frozenset(Scope("lane", name=window.lane).key for window in empty)

    def _id_ranges(self, batch_id: int) -> list[tuple[int, int]]:
        batch = self._table.batches.get(batch_id)
        return [] if batch is None else batch.ranges

    def _unpark_skipped(self) -> None:
        """Unpark the windows that `will_cancel` has kept empty, if a sweep has ended or shrunk or they have a task."""
        for shard_id in list(self._unrefilled_shards):
            window = self._table.executor.windows.get(shard_id)
            if window is None or self._sweeps_changed:
                self._unrefilled_shards.discard(shard_id)
            if (
                window is not None
                and (self._sweeps_changed or window.head() is not None)
                and window.parked in {None, Parked.CANCELLING}
            ):
                self._table.executor.unpark(window)
        self._sweeps_changed = False

    def _cancel_sweeps(self) -> dict[str, list[Sweep]]:
        """Return the cancel sweeps in progress, by scope key."""
        if self._cancels_by_scope is None:
            self._cancels_by_scope = {}
            for sweep in self._sweeps.values():
                if sweep.verb == "cancel":
                    self._cancels_by_scope.setdefault(sweep.scope.key, []).append(sweep)
        return self._cancels_by_scope

    def _sweeps_covering(self, shard_id: int) -> list[Sweep]:
        """Return the cancel sweeps in progress that cover a shard."""
        shard = self._table.shards.get(shard_id)
        by_scope = self._cancel_sweeps()
        if shard is None:
            return []
        scopes = Scope("all"), Scope("lane", name=self._lane_of(shard_id)), Scope("batch", shard.batch)
        in_scope = [sweep for scope in scopes for sweep in by_scope.get(scope.key, ())]
        return [sweep for sweep in in_scope if self._covers(sweep, shard_id)]

    def _lane_of(self, shard_id: int) -> str:
        return lane_of(self._table.shards[shard_id], self._table.executor.handlers)

    def _refuses_or_defers(self, event: Act) -> bool:
        """Return True if an operation cannot be applied now: its batch or lane is unknown, or must be loaded."""
        table = self._table
        scope = event.scope
        batch = table.batches.get(scope.number)
        if scope.kind == "batch" and batch is not None and batch.state != BatchState.SEALED:
            table.reply(event.token, error=UnknownBatch(encode(scope.number, "batch")))
        elif scope.kind == "batch" and batch is None:
            table.ask(BatchById(scope.number), partial(self._batch_loaded, event))
        elif scope.kind == "lane" and scope.name not in table.executor.lanes:
            table.reply(event.token, error=UnknownLane(scope.name, list(table.executor.lanes)))
        else:
            return False
        return True

    def _batch_loaded(self, event: Act, answer: QueryResult) -> None:
        """Continue an operation on a batch that was not in memory, and so is finished or does not exist."""
        if not answer.batches:
            self._table.reply(event.token, error=UnknownBatch(encode(event.scope.number, "batch")))
        elif event.verb in {"cancel", "replay"}:
            # Sweep even a finished batch: a replay in progress may bring its rows back at any time.
            self._visit(answer.batches[0])
            self._start_sweep(event)
        else:
            self._table.reply(event.token, 0)

    def _load_missing_batches(self, outcomes: list[Outcome]) -> bool:
        """Load those batches of these outcomes that are not in memory. Return True if the caller must wait for any."""
        shards = self._table.shards
        batches = self._table.batches
        # A shard's batch is 0 if its tasks belong to none.
        batch_ids = {shards[outcome.shard].batch for outcome in outcomes if outcome.shard in shards} - {0}
        missing = [batch_id for batch_id in batch_ids if batch_id not in batches]
        for batch_id in missing:
            self._table.ask(BatchById(batch_id), partial(self._missing_batch_loaded, batch_id))
        return bool(missing)

    def _missing_batch_loaded(self, batch_id: int, answer: QueryResult) -> None:
        """Keep a loaded batch in memory. One that has been deleted is represented by an aborted batch."""
        gone = Batch(batch_id, BatchState.ABORTED, "", "", 0)
        self._visit(answer.batches[0] if answer.batches else gone)

    def _is_deleted(self, outcome: Outcome) -> bool:
        """Return whether this is a row of a deleted batch, which has yet to be pruned.

        Call `_load_missing_batches` first.
        """
        shard = self._table.shards.get(outcome.shard)
        batch = None if shard is None else self._table.batches.get(shard.batch)
        return batch is not None and batch.state == BatchState.ABORTED

    def _visit(self, batch: Batch) -> None:
        """Keep a finished batch in memory for the current step."""
        self._table.batches.setdefault(batch.id, batch)
        self._table.visited.append(batch.id)

    def _load_task_and_act(self, event: Act) -> None:
        task = self._table.tasks.get(event.scope.number)
        if task is not None and task.id not in self._table.ended_now:
            self._act_on_task(event, task)
        else:
            self._table.ask(ById((event.scope.number,)), partial(self.act_on_loaded_task, event))

    def act_on_loaded_task(self, event: Act, answer: QueryResult) -> None:
        """Apply an operation to one task, given the ledger's answer about it."""
        tasks = self._table.adopt(answer.tasks)
        name = encode(event.scope.number)
        if tasks:
            self._act_on_task(event, tasks[0])
        elif answer.outcomes and event.verb == "replay":
            if self._load_missing_batches(answer.outcomes) or self._dependencies.delays_replay(answer.outcomes[0]):
                # It cannot be replayed yet. Read it again, and decide in a later step.
                self._table.ask(ById((event.scope.number,)), partial(self.act_on_loaded_task, event))
            else:
                self._replay_one(event, answer.outcomes[0])
        elif answer.outcomes and event.verb == "cancel" and may_have_left_undos(answer.outcomes[0]):
            self._table.listener.cancel_failed_function(event, answer.outcomes[0])
        elif answer.outcomes or event.scope.number in self._table.ended_now:
            state = answer.outcomes[0].state if answer.outcomes else self._table.ended_now[event.scope.number]
            self._table.reply(event.token, error=NotPossible(event.verb, name, State(state).word, "it has ended"))
        else:
            self._table.reply(event.token, error=UnknownTask(name))

    def _act_on_task(self, event: Act, task: Task) -> None:
        """Cancel, pause or resume an unfinished task, and reply with its new state or with the error."""
        verb = event.verb
        table = self._table
        state = State(task.state)
        if verb == "cancel":
            self.cancel(task, event.reason or "cancelled")
            table.reply(event.token, State.CANCELLED)
        elif verb == "pause" and state == State.RUNNING and task.body.flags & Flag.ONCE:
            hint = "it may run at most once, and pausing would run it again; cancel it instead"
            table.reply(event.token, error=NotPossible(verb, encode(task.id), state.word, hint))
        elif verb == "pause" and (state != State.PAUSED or task.body.flags & Flag.AWAITS_WORKER):
            if state == State.PAUSED:
                # It is paused only until a large enough worker appears. Replace that by a pause that stays.
                self.resume(task)
            self.pause(task, event.reason or "paused")
            table.reply(event.token, State.PAUSED)
        elif verb == "resume" and state == State.PAUSED:
            self.resume(task)
            table.reply(event.token, task.state)
        else:
            hint = "it has not ended" if verb == "replay" else ""
            table.reply(event.token, error=NotPossible(verb, encode(task.id), state.word, hint))

    def pause(self, task: Task, reason: str) -> None:
        """Pause an unfinished task that is not already paused. A running attempt is asked to stop."""
        resume_to = task.state
        if task.state == State.RUNNING:
            self._table.cancel_attempt(task)
            # The interrupted attempt does not count towards `max_attempts`.
            task.body.attempts -= 1
            resume_to = State.READY
        task.body.resume_to = resume_to
        self._table.executor.suspects.pop(task.id, None)
        self._table.move(task, State.PAUSED, reason, fence=True)

    def resume(self, task: Task) -> None:
        """Restore a paused task's previous state, or make it ready if it has nothing left to wait for."""
        table = self._table
        body = task.body
        target = State(body.resume_to or State.READY)
        is_due = task.due_us is None or task.due_us <= table.now_us
        must_wait = not is_due or body.dependencies_left or is_held(body.cascade)
        if target in {State.PENDING, State.RETRYING} and not must_wait:
            target = State.READY
        if target == State.READY and table.order_queues.rejoins(task):
            target = State.PENDING
        body.resume_to = 0
        if target == State.READY:
            task.due_us = None
        table.move(task, target, "resumed")
        if target == State.READY:
            table.executor.offer(task, table.shards[task.shard])
        else:
            table.executor.due.add(task)

    def _replay_one(self, event: Act, outcome: Outcome) -> None:
        """Replay a task that was named by its id, or reply with the reason why it cannot be replayed."""
        if self._is_deleted(outcome):
            self._table.reply(event.token, error=UnknownTask(encode(outcome.id)))
        elif hint := _why_not_replayable(outcome) or _open_question(outcome, event):
            error = NotPossible("replay", encode(outcome.id), State(outcome.state).word, hint)
            self._table.reply(event.token, error=error)
        else:
            if outcome.body.durable is not None:
                outcome.body.durable.renew_keys(event.renewed_keys)
            self._table.reply(event.token, self.replay(outcome, keep_steps=event.keep_steps))
            if event.max_cost is not None and (task := self._table.tasks.get(outcome.id)) is not None:
                self._table.lineages.open_account(task, event.max_cost)
                self._table.listener.cap_changed(encode(task.id))
            self._note_replay(outcome, event.spared_from, was_cancelled=outcome.state == State.CANCELLED)

    def _note_replay(self, outcome: Outcome, spared_from: str, *, was_cancelled: bool = False) -> None:
        """Update the marks (`Lineage.spared_from`) of a replayed task and of the spared work that it has started."""
        if (task := self._table.tasks.get(outcome.id)) is not None:
            self._table.lineages.note_replay(task, spared_from, was_cancelled=was_cancelled)

    def replay(self, outcome: Outcome, *, keep_steps: bool = False, accepted_us: int = 0) -> State:
        """Make a failed, lost or cancelled task unfinished again, and return its state.

        If a changed step has stopped it, `keep_steps` accepts its stored steps. `accepted_us` is its parent's.
        """
        table = self._table
        if outcome.id in table.tasks or table.shards.get(outcome.shard) is None:
            return State.READY
        if may_have_left_undos(outcome):
            table.listener.failed_function_replayed(outcome)
        if keep_steps and has_changed_step(outcome):
            accepted_us = table.now_us
        if (durable := outcome.body.durable) is not None:
            durable.accepted_us = max(durable.accepted_us, accepted_us)
        task = table.replay(outcome)
        if task.state == State.READY:
            table.executor.offer(task, table.shards[task.shard])
        table.executor.due.add(task)
        table.executor.expiring.add(task)
        return State(task.state)

    def _pause_or_resume(self, event: Act) -> None:
        """Pause or resume a batch, a lane or everything, by writing a fact that dispatch checks. No task changes."""
        table = self._table
        key = event.scope.key
        batch = table.batches.get(event.scope.number) if event.scope.kind == "batch" else None
        if event.restricted and batch is not None and "operator_pause" in batch.meta:
            # A restricted request comes from the batch's submitter, who may not end an operator's pause.
            table.reply(event.token, 0)
            return
        if event.verb == "pause":
            if batch is not None:
                batch.meta["operator_pause"] = True
                table.touch_batch(batch)
            table.paused.add(key)
            # Take back the prefetched calls, which would otherwise start in spite of the pause.
            table.effects.recalls = True
            wake_key_waiters(table)
        else:
            table.paused.discard(key)
        value = (event.reason or "paused") if event.verb == "pause" else None
        table.commit.facts.append(("pause", key, value))
        if event.verb == "resume":
            # With a list, `any` cannot stop after the first `pop`, so both keys are removed.
            if batch is not None and any([batch.meta.pop("stop", None), batch.meta.pop("operator_pause", None)]):
                table.touch_batch(batch)
            for window in list(table.executor.windows.values()):
                if window.parked is Parked.BATCH_PAUSED:
                    table.executor.unpark(window)
        table.reply(event.token, 1)

    def _start_sweep(self, event: Act) -> None:
        """Start to cancel or replay the tasks of a batch, of a lane or of the whole ledger."""
        verb = event.verb
        scope = event.scope
        reason = event.reason
        spans = [(0, self._table.id_high)]
        if scope.kind == "batch":
            batch = self._table.batches.get(scope.number)
            spans = [(first, IdRange(first, length).last) for first, length in batch.ranges] if batch else []
            if batch is not None:
                self._note_batch_sweep(event, batch)
        if scope.kind == "changed" and event.keep_steps:
            # The tasks that are still waiting would otherwise stop one by one, as their events arrive.
            self._accepted_us_by_handler[scope.name] = self._table.now_us
            self._table.commit.facts.append((_ACCEPTED, scope.name, self._table.now_us))
        if event.only != "failed":
            self._overrule(verb, scope)
        keys = (f"{verb} {scope.key} {serial}" for serial in count(1))
        key = next(key for key in keys if key not in self._sweeps)
        sweep = self._sweeps[key] = Sweep(verb, scope, reason, spans, event.token, key, asked_us=self._table.now_us)
        sweep.spared_from = event.spared_from
        # A request without a token comes from the core, for a function that someone has replayed by its id.
        sweep.skips_lost = event.token is not None
        sweep.skips_went_on = event.token is not None and not event.keep_steps
        sweep.keep_steps = event.keep_steps
        sweep.accepted_us = event.accepted_us
        sweep.only = event.only
        sweep.counts_lost = event.counts_lost
        self._cancels_by_scope = None
        self._store(sweep)
        self._query_next_chunk(sweep)

    def _note_batch_sweep(self, event: Act, batch: Batch) -> None:
        """Extend the cancel or replay of a batch to the work that it has started, and to its rows in the intake."""
        table = self._table
        # `spared_from` is set if spared work asks for the replay. Such a replay lets no spared work call models again.
        if event.verb == "replay" and not event.spared_from:
            table.lineages.note_batch_replay(batch)
        if event.verb == "cancel" and "started_work" in batch.meta:
            table.lineages.cancelled[encode(batch.id, "batch")] = batch.created_us
            # A request with a token comes from a caller, and not from the core, as when a trigger replaces its work.
            if event.token is not None:
                table.lineages.replaced.withdraw(encode(batch.id, "batch"))
        if event.verb == "cancel" and of_ledger(batch.id) and not is_finished(batch):
            # Its id shows that a client wrote it to the intake, where some of its rows may still be. They are cancelled
            # when they are admitted.
            reason = table.cancelled_batches[batch.id] = event.reason or "cancelled"
            table.commit.facts.append((CALLED_OFF, str(batch.id), reason))
        elif event.only != "failed" and table.cancelled_batches.pop(batch.id, None) is not None:
            table.commit.facts.append((CALLED_OFF, str(batch.id), None))

    def _overrule(self, verb: str, scope: Scope) -> None:
        """Let a new cancel override the replays in progress, or a new replay the cancels.

        The overridden sweep ends if the new `scope` is everything, or is the same as its own. If the scopes are of
        different kinds, such as a lane and a batch, they may overlap in part, and it skips `scope` from now on.
        """
        if verb == "replay" and scope.kind != "batch":
            # Such a replay does not restore cancelled tasks, so it does not conflict with a cancel.
            return
        for sweep in [other for other in self._sweeps.values() if other.verb != verb]:
            if scope.kind == "all" or scope == sweep.scope:
                self._end(sweep)
            elif scope.kind != sweep.scope.kind and scope not in sweep.but:
                sweep.but.append(scope)
                self._store(sweep)
                self._sweeps_changed = True

    def _store(self, sweep: Sweep) -> None:
        if sweep.scope.kind == "changed":
            # A leader of 0.17.0 could not read it. After a crash, its sender gets an error and can repeat it.
            return
        value = msgspec.to_builtins(msgspec.structs.replace(sweep, token=None))
        self._table.commit.facts.append(("sweep", sweep.key, value))

    def _end(self, sweep: Sweep) -> None:
        del self._sweeps[sweep.key]
        self._table.commit.facts.append(("sweep", sweep.key, None))
        self._cancels_by_scope = None
        self._sweeps_changed = True
        replayed = Replayed(sweep.met, sweep.skipped_lost, sweep.skipped_went_on)
        self._table.reply(sweep.token, replayed if sweep.counts_lost else sweep.met)

    def _query_next_chunk(self, sweep: Sweep, chats: QueryResult | None = None) -> None:
        """Ask for the next tasks. `chats` has the chats of the turns among them, once a replay has found any."""
        if not sweep.spans:
            self._end(sweep)
            return
        first_id, last_id = sweep.spans[0]
        if sweep.verb == "cancel":
            self._table.ask(LiveAfter(first_id - 1, last_id, _CHUNK), partial(self._apply_chunk, sweep))
        else:
            self._table.ask(
                EndedAfter(first_id - 1, last_id, sweep.states, _CHUNK), partial(self._apply_chunk, sweep, chats=chats)
            )

    def _apply_chunk(self, sweep: Sweep, answer: QueryResult, chats: QueryResult | None = None) -> None:
        if self._sweeps.get(sweep.key) is not sweep:
            return
        if sweep.verb == "cancel":
            self._cancel_chunk(sweep, answer)
        else:
            self._replay_chunk(sweep, answer, chats)

    def _cancel_chunk(self, sweep: Sweep, answer: QueryResult) -> None:
        for task in self._table.adopt(answer.tasks):
            if self._covers(sweep, task.shard) and not replayed_since(task, sweep.asked_us):
                self._cancel_for(sweep, task)
        self._advance(sweep, [task.id for task in answer.tasks])

    def _cancel_for(self, sweep: Sweep, task: Task) -> None:
        self.cancel(task, sweep.reason or "cancelled")
        sweep.met += 1

    def _replay_chunk(self, sweep: Sweep, answer: QueryResult, chats: QueryResult | None) -> None:
        if self._load_missing_batches(answer.outcomes) or any(map(self._dependencies.delays_replay, answer.outcomes)):
            # Some cannot be replayed yet. The sweep has not advanced, so this reads the same chunk again.
            self._query_next_chunk(sweep, chats)
            return
        if chats is None and (query := chats_query(self._table, answer.outcomes)).keys:
            self._table.ask(query, partial(self._chats_loaded, sweep))
            return
        for outcome in without_earlier_turns(self._table, answer.outcomes, chats):
            is_replayable = _sweep_may_replay(outcome) and not sweep.was_requested_before(outcome.ended_us)
            if not (is_replayable and self._covers(sweep, outcome.shard)) or self._is_deleted(outcome):
                continue
            if sweep.scope.kind == "changed" and not has_changed_step(outcome):
                continue
            if sweep.skips_lost and may_repeat_lost(outcome):
                sweep.skipped_lost += 1
            elif sweep.skips_went_on and _rerun_of(outcome).needs_answer:
                sweep.skipped_went_on += 1
            else:
                self.replay(outcome, keep_steps=sweep.keep_steps, accepted_us=sweep.accepted_us)
                self._note_replay(outcome, sweep.spared_from)
                sweep.met += 1
        self._advance(sweep, [outcome.id for outcome in answer.outcomes])

    def _chats_loaded(self, sweep: Sweep, chats: QueryResult) -> None:
        if self._sweeps.get(sweep.key) is sweep:
            self._query_next_chunk(sweep, chats)

    def _advance(self, sweep: Sweep, ids: list[int]) -> None:
        """Move a sweep past the ids of the chunk that it has applied, and query the next one."""
        if len(ids) < _CHUNK:
            sweep.spans.pop(0)
        else:
            _, last_id = sweep.spans[0]
            sweep.spans[0] = (ids[-1] + 1, last_id)
        self._query_next_chunk(sweep)

    def _covers(self, sweep: Sweep, shard: int) -> bool:
        return self._in_scope(sweep.scope, shard) and not any(self._in_scope(scope, shard) for scope in sweep.but)

    def _in_scope(self, scope: Scope, shard_id: int) -> bool:
        shard = self._table.shards.get(shard_id)
        if shard is None:
            return False
        if scope.kind == "batch":
            return shard.batch == scope.number
        if scope.kind == "lane":
            return lane_of(shard, self._table.executor.handlers) == scope.name
        return scope.kind != "changed" or shard.handler == scope.name


def may_replay(outcome: Outcome) -> bool:
    """Return whether a finished task can be replayed by its id."""
    return not _why_not_replayable(outcome)


def _why_not_replayable(outcome: Outcome) -> str:
    """Say why a finished task can't be replayed by itself; empty if it can."""
    body = outcome.body
    if body.step is not None:
        run_id, _, _ = body.step
        return f"it belongs to a workflow step; retry the run: {encode(run_id, 'run')}"
    if body.durable is not None and body.durable.parent:
        return f"it is a step of a durable function; replay that: {encode(body.durable.parent)}"
    if body.dependencies_left > 0:
        return "some of its dependencies had not succeeded; submit it again"
    return "" if outcome.state in _REPLAYABLE else "only failed, lost and cancelled tasks can be replayed"


def _open_question(outcome: Outcome, event: Act) -> str:
    """Return what the user must decide before a task is replayed; empty if nothing, or if the request says it."""
    rerun = _rerun_of(outcome)
    if event.keep_steps or event.scope.from_steps or not rerun.needs_answer:
        return ""
    return rerun.question(carry_on=PASS_KEEP_STEPS, start_over=pass_from_step())


def may_have_left_undos(outcome: Outcome) -> bool:
    """Return whether a task is a function that has failed or was lost after opening an undo."""
    return outcome.state in _FAILED_OR_LOST and outcome.body.durable is not None and outcome.body.durable.undos > 0


def may_repeat_lost(outcome: Outcome) -> bool:
    """Return whether a replay could repeat a lost task. Only a task that may run at most once gets lost."""
    return outcome.state == State.LOST or has_lost_child(outcome)


def has_lost_child(outcome: Outcome) -> bool:
    """Return whether a function has not succeeded, and a task below it was lost."""
    return outcome.state != State.SUCCEEDED and bool(outcome.body.flags & Flag.LOST_CHILD)


def has_changed_step(outcome: Outcome) -> bool:
    """Return whether a function has stopped because a stored step has other arguments, its own or a child's."""
    return outcome.failure is not None and outcome.failure.kind == STEP_CHANGED


def went_on_after_failure(outcome: Outcome) -> bool:
    """Return whether a function ran further steps after its failure, such as a refund."""
    return outcome.state == State.FAILED and outcome.body.durable is not None and outcome.body.durable.went_on


def _rerun_of(outcome: Outcome) -> Rerun:
    """Describe the replay of a task, which keeps all stored steps."""
    return Rerun(went_on_to="further steps" if went_on_after_failure(outcome) else "")


def _sweep_may_replay(outcome: Outcome) -> bool:
    """Return whether a sweep may replay this task. It leaves out those that a full stage queue has dropped."""
    return may_replay(outcome) and not (outcome.body.reason or "").startswith(DROPPED)


def replayed_since(task: Task, at_us: int) -> bool:
    """Return whether a task was replayed after this time. A time of 0 is unknown, so the answer is no."""
    changes = pairwise(task.body.history) if task.body.flags & Flag.REPLAYED else ()
    return any(old_state in ENDED and 0 < at_us < changed_us for (old_state, *_), (_, changed_us, *_) in changes)
