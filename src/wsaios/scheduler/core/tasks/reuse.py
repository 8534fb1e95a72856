"""Let the rows of a batch reuse answers from other batches. The batch waits until the search for them has ended."""

from collections.abc import Callable, Iterable
from functools import partial
from itertools import takewhile
from typing import Any, Final

from wsaios.kernel.batch_definition import Stop, definition_of, handlers_of
from wsaios.kernel.cascade import CascadeRow
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Act, EndSearch, ReuseAnswers
from wsaios.kernel.ports.ledger import Answer, ById
from wsaios.kernel.reuse import MODEL_HISTORY, REUSED, FoundAnswer, History, Search
from wsaios.kernel.stage import queues
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, Flag, HandlerSpec, Shard, Task
from wsaios.scheduler.core.dispatch.cycle import SEARCHING
from wsaios.scheduler.core.dispatch.stops import Stops
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.stages import Stages

_MAX_HISTORY: Final = 1000


class Reuse:
    """Requests a search for each batch that has the `reuse` option, and gives the answers to its rows.

    It also keeps a history of each handler's model fingerprint, which shows the model that gave an earlier answer.

    The ledger does not record that a search has been done, so each new core searches again for the remaining rows.
    """

    def __init__(
        self,
        table: TaskTable,
        stops: Stops,
        wake: Callable[[str], None],
        take_cheap: Callable[[Batch, Task, CascadeRow], None],
    ) -> None:
        self._table = table
        self._stops = stops
        self._wake = wake
        self._take_cheap = take_cheap
        self._stages = Stages(table)
        self._history: dict[str, History] = {}
        self._searches: dict[int, Search] = {}
        self._started = 0
        self._cleared: set[int] = set()

    def recover(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Load the handlers' histories of model fingerprints, and add the current fingerprints."""
        self._history = {key: list(value) for component, key, value in facts if component == MODEL_HISTORY}
        for spec in self._table.executor.handlers.values():
            self.registered(spec)

    def registered(self, spec: HandlerSpec) -> None:
        """Record a handler's model, if that has changed. Searches in progress then start again."""
        history, fingerprint = self._history.get(spec.name, []), next(iter(spec.fingerprints), "")
        if fingerprint == (history[-1][1] if history else ""):
            return
        history = self._history[spec.name] = [*history, (self._table.now_us, fingerprint)][-_MAX_HISTORY:]
        self._table.commit.facts.append((MODEL_HISTORY, spec.name, history))
        if self._searches:
            self._searches.clear()
            self._wake(SEARCHING)

    def acted(self, event: Act) -> None:
        """Search again for a batch that is resumed or replayed, since other batches may have its answers by now."""
        if event.scope.kind == "batch" and event.verb in {"resume", "replay"}:
            self._cleared.discard(event.scope.number)

    def holds(self, shard: Shard) -> bool:
        """Return whether the rows of a batch's shard have to wait for a search, and request it if necessary."""
        if shard.batch in self._cleared:
            return False
        table, batch = self._table, self._table.batches.get(shard.batch)
        if batch is None or batch.id in self._searches:
            return batch is not None
        specs = map(table.executor.handlers.get, handlers_of(batch)) if definition_of(batch.meta).reuse else ()
        fingerprints = tuple(takewhile(bool, (() if spec is None else spec.fingerprints for spec in specs)))
        if not fingerprints:
            self._clear(batch.id)
            return False
        self._started += 1
        cheap = table.executor.handlers.get(definition_of(batch.meta).cheap_handler or "")
        search = Search(batch.id, (table.epoch, self._started), fingerprints, cheap.fingerprints if cheap else ())
        self._searches[batch.id] = search
        table.effects.searches.append(search)
        return True

    def take(self, event: ReuseAnswers) -> None:
        """Load the rows for which answers were found, and give those to them."""
        self._table.ask(ById(tuple(each.task for each in event.answers)), partial(self._loaded, event))

    def end(self, event: EndSearch) -> None:
        """End a search, and let the rows for which it found no answer start.

        If the search failed, stop the batch instead, so that it does not pay for answers that may already exist.
        """
        table, number = self._table, event.search.batch
        if self._searches.get(number) == event.search:
            del self._searches[number]
            if not event.error:
                self._clear(number)
            elif number in table.batches:
                self._stops.stop(table.batches[number], Stop("reuse", event.error))
            self._wake(SEARCHING)
        table.reply(event.token)

    def _clear(self, number: int) -> None:
        self._cleared = {each for each in self._cleared if each in self._table.batches} | {number}

    def _loaded(self, event: ReuseAnswers, loaded: Answer) -> None:
        table, batch = self._table, self._table.batches.get(event.search.batch)
        if batch is not None and self._searches.get(batch.id) == event.search:
            found, later_stages = {each.task: each for each in event.answers}, len(queues(batch.meta))
            for task in table.adopt(loaded.tasks):
                is_free = task.state not in {State.RUNNING, State.PAUSED} and task.body.cascade is None
                if not is_free or len(task.body.then) != later_stages:
                    continue
                if (cheap := found[task.id].cheap) is not None:
                    self._take_cheap(batch, task, cheap)
                else:
                    self._give(batch, task, found[task.id])
        table.reply(event.token)

    def _give(self, batch: Batch, task: Task, found: FoundAnswer) -> None:
        """Give a row a reused answer, which completes its first `found.stages` stages.

        The row's history shows this as an attempt that took no time.
        """
        table, body, reason = self._table, task.body, f"reused the answer of {encode(found.source)}"
        if task.state != State.READY:
            table.move(task, State.READY)
            task.due_us = None
        table.move(task, State.RUNNING, reason, fence=True)
        body.flags |= Flag.STARTED
        body.thinking = found.thinking
        if found.spend is not None:
            body.spend = found.spend if body.spend is None else body.spend + found.spend
        batch.meta[REUSED] = batch.meta.get(REUSED, 0) + 1
        if body.then:
            table.stage_counts.add_incoming(table.shards[task.shard], 1)
            body.then = body.then[found.stages - 1 :]
        if body.then:
            self._stages.pass_on(task, found.result)
        else:
            table.close(task, State.SUCCEEDED, reason, result=found.result)
