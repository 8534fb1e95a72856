"""Which scheduler may start the batches and runs of a command, such as ``batch run`` or ``workflow run``.

A command *follows* its work while it is connected and waits for the results. A command's own scheduler starts such work
only while a command follows it. Any other scheduler continues it, but only with the models and servers that the command
had. No scheduler starts it while it is paused by an interrupt.
"""

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.batches.reuse import model_and_server
from wsaios.kernel.costs.accounts import kind_of, lineage_in
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.ports.events import RestrictToWork
from wsaios.kernel.storage.cli_work import COMMANDS, CommandWork, work_command
from wsaios.kernel.tasks.task import MODEL, Shard
from wsaios.scheduler.core.state.table_listener import TableListener
from wsaios.scheduler.core.state.working_set import WorkingSet, is_over

_RESTRICTED: Final = "this process is restricted to another batch"


class WaitReason(NamedTuple):
    """Why a shard's tasks may not start.

    Attributes:
        work: The id of the batch or run in whose record the reason is stored; empty if it is not stored.
    """

    reason: str
    work: str = ""


class Commands:
    """Holds the records of the batches and runs that commands have started.

    Attributes:
        work: The records, by id. Those of finished work stay until the next `prune`.
        restriction: What may start, if this is the scheduler of a command.
    """

    def __init__(self, table: WorkingSet, facts: Iterable[tuple[str, str, Any]], listener: TableListener) -> None:
        self._table = table
        self._listener = listener
        self.work = {key: msgspec.convert(value, CommandWork) for part, key, value in facts if part == COMMANDS}
        self.restriction: RestrictToWork | None = None
        self._followed_work = frozenset[str]()
        self._followed_runs = frozenset[str]()
        # A batch of ``batch run`` has no record if an earlier release started it, or if it used a running scheduler.
        # It can still be recognised by the path of its output file, which its metadata has under "out".
        self._file_batches = {batch.id for batch in table.batches.values() if "out" in batch.meta}

    @property
    def runs_only_followed(self) -> bool:
        """Whether this scheduler starts nothing but the work that commands follow."""
        return self.restriction is not None and not self.restriction.queued

    def restrict(self, event: RestrictToWork) -> None:
        """Set which work this scheduler starts, and record its models for the work that is followed.

        It starts all work if `batches` is None. Otherwise it starts the followed work, and with `queued` also the work
        that belongs to no command.
        """
        self.restriction = None if event.batches is None else event
        self._followed_runs = frozenset(encode(run_id, "run") for run_id in event.runs)
        self._followed_work = self._followed_runs | {encode(batch_id, "batch") for batch_id in event.batches or ()}
        self.prune()
        self._record_followed()

    def record(self, name: str) -> None:
        """Store that a batch or run belongs to a command, which has this scheduler's models."""
        previous = self.work.get(name)
        earlier_models = {} if previous is None else previous.models
        work = CommandWork(earlier_models | self._current_models())
        work.interrupted = previous is not None and previous.interrupted
        if work != previous:
            self._store(name, work)

    def set_interrupted(self, name: str, *, interrupted: bool) -> None:
        """Store whether a batch or run is paused by an interrupt."""
        models = self.work.get(name, CommandWork(self._current_models())).models
        self._store(name, CommandWork(models, interrupted))

    def is_interrupted(self, name: str) -> bool:
        """Return whether a batch or run is paused by an interrupt."""
        return name in self.work and self.work[name].interrupted and self._is_unfinished(name)

    def changed_models(self, name: str) -> list[str]:
        """Return the handlers for which this scheduler has another model or server than the work's command had."""
        recorded = self.work.get(name, CommandWork()).models
        return [handler for handler, model in self._current_models().items() if recorded.get(handler, model) != model]

    def followed_with_other_model(self, handler: str, fingerprints: tuple[str, ...]) -> list[str]:
        """Return the followed work that had another model or server for a handler. Ask before it is registered."""
        model = model_and_server(fingerprints)
        followed = sorted(self._followed_work & self.work.keys())
        return [name for name in followed if self.work[name].models.get(handler, model) != model]

    def handlers_changed(self) -> None:
        """Record the models again after a handler was registered, and forget the stored reasons for which work waits.

        The dispatcher stores a reason again if it still holds.
        """
        self._record_followed()
        for name, work in self.work.items():
            if work.waits and self.restriction is None:
                self._store(name, CommandWork(work.models))

    def recover(self) -> None:
        """Delete the records of finished work, and the reasons for which the previous scheduler let work wait."""
        self.prune()
        self.handlers_changed()

    def prune(self) -> None:
        """Delete the records of finished work. If such work is replayed later, it is no longer a command's."""
        for name in [name for name in self.work if not self._is_unfinished(name)]:
            del self.work[name]
            self._table.commit.facts.append((COMMANDS, name, None))

    def why_waiting(self, shard: Shard) -> WaitReason | None:
        """Return why a shard's tasks may not start here, or None if they may.

        Besides interrupted work, what waits depends on the kind of scheduler:

        - Without a restriction, it is no command's. A command's work waits if that had another model or server.
        - With a restriction, it is a command's. All work waits that no command follows.
        - With a restriction that has `queued`, as for ``workflow run``, it also runs the work of clients and triggers.
          Only the work that another command has left behind waits.
        """
        restriction = self.restriction
        if restriction is None and not self.work:
            return None
        if restriction is not None and shard.batch in (restriction.batches or ()):
            return None
        above = self.above(shard)
        recorded = [name for name in above if name in self.work and self._is_unfinished(name)]
        if interrupted := next(filter(self.is_interrupted, recorded), None):
            return WaitReason(f"{interrupted} is paused, because its command was interrupted")
        if restriction is None:
            reasons = (self._reason_if_other_model(name, shard.handler) for name in recorded)
            return next(filter(None, reasons), None)
        if not restriction.queued:
            is_followed = not self._followed_runs.isdisjoint(above) or self._is_call_of_followed_row(shard, recorded)
            return None if is_followed else WaitReason(_RESTRICTED)
        return self._reason_if_left_behind(shard, recorded) if self._followed_work.isdisjoint(above) else None

    def report(self, wait: WaitReason) -> None:
        """Store why work waits, and log it once.

        A command's scheduler does not log it, because there it is normal that the work of other commands waits.
        """
        work = self.work.get(wait.work)
        if work is not None and not work.waits:
            self._store(wait.work, CommandWork(work.models, waits=wait.reason))
            if self.restriction is None:
                self._table.warn("the work of a command waits", work=wait.work, reason=wait.reason)

    def _is_call_of_followed_row(self, shard: Shard, recorded: list[str]) -> bool:
        """Return whether a shard has model calls below a followed batch, with no other command's work in between."""
        return shard.handler.startswith(MODEL) and bool(recorded) and self._followed_work.issuperset(recorded)

    def _reason_if_left_behind(self, shard: Shard, recorded: list[str]) -> WaitReason | None:
        """Return a reason if the shard belongs to a command that no longer follows it."""
        if not recorded and shard.batch not in self._file_batches:
            return None
        name = recorded[0] if recorded else encode(shard.batch, "batch")
        cause = f"another command has left {name} behind; unless it is waiting for the ledger, repeat it to continue"
        otherwise = "a scheduler that is started on this ledger continues it too, unless you run"
        return WaitReason(f"{cause}; {otherwise} `{work_command('cancel', name)}`", name)

    def _reason_if_other_model(self, name: str, handler: str) -> WaitReason | None:
        """Return a reason if this scheduler has another model or server than the command that started the work."""
        spec = self._table.executor.handlers.get(handler)
        if spec is None:
            return None
        recorded = self.work[name].models.get(handler)
        if recorded is None:
            # The command had not yet used this model. Its other models show whether it had other settings.
            changed = self.changed_models(name) if spec.fingerprints else []
        else:
            changed = [] if recorded == model_and_server(spec.fingerprints) else [handler]
        if not changed:
            return None
        cause = f"the command that started {name} had another model or server for {changed[0]} than this scheduler"
        advice = "stop this scheduler and repeat that command, give it the same model, or cancel the work"
        return WaitReason(f"{cause}; {advice}", name)

    def above(self, shard: Shard) -> list[str]:
        """Return the ids of a shard's batch and of the work above it that may be a command's."""
        batch = self._table.batches.get(shard.batch)
        if batch is None:
            return shard.accounts.split()
        return [*lineage_in(batch.meta).charged, encode(batch.id, "batch")]

    def _is_unfinished(self, name: str) -> bool:
        if kind_of(name) == "run":
            return self._listener.is_unfinished_run(decode(name, "run"))
        batch = self._table.batches.get(decode(name, "batch"))
        return batch is not None and not is_over(batch)

    def _record_followed(self) -> None:
        for name in sorted(filter(self._is_unfinished, self._followed_work)):
            self.record(name)

    def _current_models(self) -> dict[str, str]:
        """Return the model and server of each of this scheduler's models, by handler."""
        specs = self._table.executor.handlers.values()
        return {spec.name: model_and_server(spec.fingerprints) for spec in specs if spec.fingerprints}

    def _store(self, name: str, work: CommandWork) -> None:
        self.work[name] = work
        self._table.commit.facts.append((COMMANDS, name, msgspec.to_builtins(work)))
