"""Emitted events. Each is delivered once to the triggers that exist when it is emitted, and to core listeners."""

from collections import deque
from collections.abc import Sequence
from functools import partial
from typing import Any, Final, Protocol

import msgspec

from wsaios.kernel.errors import NotPossible
from wsaios.kernel.ids import encode
from wsaios.kernel.trigger import EmittedEvent, Occurrence
from wsaios.ports.events import Emit, Token
from wsaios.ports.ledger import Answer, IdempotencyOf, IdempotencyRow
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.admission import CLIENT_WINDOW_US
from wsaios.scheduler.core.triggers.firing import Firing
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger, TriggerRegistry

EMITTED: Final = "\0event"
"""Reserved tenant of the idempotency keys of emitted events. Their `task` field holds the event id."""
_LEFT: Final = "event"
"""Fact component for events accepted by an owner that cannot fire triggers. The next owner that can delivers them."""


class EventListener(Protocol):
    """A recipient of emitted events other than a trigger."""

    def ready(self, event: EmittedEvent) -> bool:
        """Return whether the listener can take the event in this step. If not, it is asked again in the next."""

    def hear(self, event: EmittedEvent) -> None:
        """Receive the event. Any resulting changes are part of the current commit."""


class PendingEvent:
    """An undelivered event and the requests that wait for it. `stored` is true if it is already stored as a fact."""

    __slots__ = ("client_token", "event", "left", "over", "tokens")

    def __init__(self, event: EmittedEvent, asked: Emit | None) -> None:
        self.event = event
        self.client_token = asked.client_token if asked is not None else ""
        self.tokens: list[Token] = [asked.token] if asked is not None else []
        self.left = asked is None
        self.over = False


class Events:
    """Accepts emitted events and delivers them in arrival order.

    An event has no row of its own: the commit that acknowledges it holds its consequences. `listeners` receive each
    event in the same step as the triggers. While any listener is not ready, events wait and are not acknowledged.
    """

    def __init__(self, table: TaskTable, registry: TriggerRegistry, firing: Firing, *, fires: bool) -> None:
        self._table = table
        self._registry = registry
        self._firing = firing
        self._fires = fires
        self.listeners: list[EventListener] = []
        self._queue: deque[PendingEvent] = deque()
        self._named: dict[str, PendingEvent] = {}
        self._told: list[str] = []

    def recover(self, facts: Sequence[tuple[str, str, Any]]) -> None:
        """Queue the stored events that a previous owner could not deliver."""
        left = [msgspec.convert(value, EmittedEvent) for component, _, value in facts if component == _LEFT]
        for event in sorted(left, key=lambda each: each.id):
            if self._fires or not event.heard:
                self._queue.append(PendingEvent(event, None))

    def emit(self, asked: Emit) -> None:
        """Accept an event, unless it is a resend of one that was already accepted under its client token."""
        if asked.again and asked.client_token:
            question = IdempotencyOf(((EMITTED, asked.client_token),), self._table.now_us)
            self._table.ask(question, partial(self._told_before, asked))
        else:
            self._take(asked)

    def tell(self) -> None:
        """Deliver queued events in order, stopping at the first for which a listener is not ready."""
        while self._queue:
            event = self._queue[0].event
            if not event.heard and not all(listener.ready(event) for listener in self.listeners):
                return
            held = self._queue.popleft()
            held.over = True
            self._tell(held)

    def settle(self) -> None:
        """Forget the tokens of delivered events. From this commit on, their idempotency rows answer resends."""
        for token in self._told:
            self._named.pop(token, None)
        self._told.clear()

    def _told_before(self, asked: Emit, answer: Answer) -> None:
        if answer.keys:
            self._table.reply(asked.token, answer.keys[0].task)
        else:
            self._take(asked)

    def _take(self, asked: Emit) -> None:
        held = self._named.get(asked.client_token)
        if held is not None and held.over:
            self._table.reply(asked.token, held.event.id)
        elif held is not None:
            held.tokens.append(asked.token)
        else:
            table = self._table
            event = EmittedEvent(table.ids.one(table.now_us), asked.name, asked.data, table.now_us)
            held = PendingEvent(event, asked)
            self._queue.append(held)
            if asked.client_token:
                # A resend may be looked up in the ledger before this event's idempotency row is written.
                self._named[asked.client_token] = held
            self.tell()

    def _tell(self, held: PendingEvent) -> None:
        table, event = self._table, held.event
        concerned = self._concerned(event) if self._fires else []
        if not held.left:
            try:
                for known in concerned:
                    self._firing.check_room(known)
            except NotPossible as error:
                self._named.pop(held.client_token, None)
                self._reply(held, error)
                return
        if not event.heard:
            for listener in self.listeners:
                listener.hear(event)
        table.id_high = max(table.id_high, event.id)
        if held.client_token:
            until_us = table.now_us + CLIENT_WINDOW_US
            table.commit.keys.append(IdempotencyRow(EMITTED, held.client_token, event.id, "", until_us))
            self._told.append(held.client_token)
        if self._fires:
            self._fire(event, concerned)
        self._keep(held)
        self._reply(held)

    def _keep(self, held: PendingEvent) -> None:
        """Store the event as a fact if triggers cannot fire here, and delete that fact once they have received it."""
        event, facts = held.event, self._table.commit.facts
        if not self._fires:
            left = msgspec.structs.replace(event, heard=event.heard or bool(self.listeners))
            facts.append((_LEFT, str(event.id), msgspec.to_builtins(left)))
        elif held.left:
            facts.append((_LEFT, str(event.id), None))

    def _reply(self, held: PendingEvent, error: Exception | None = None) -> None:
        for token in held.tokens:
            self._table.reply(token, None if error is not None else held.event.id, error)

    def _fire(self, event: EmittedEvent, concerned: list[RegisteredTrigger]) -> None:
        for known in concerned:
            told = {"name": event.name, "id": encode(event.id, "event"), "data": event.data}
            self._firing.fire(known, Occurrence(event.at_us, f"{known.spec.name}!{event.id}", event=told))

    def _concerned(self, event: EmittedEvent) -> list[RegisteredTrigger]:
        found = []
        for known in self._registry.event_listener(event.name):
            if known.standing.since_us > event.at_us:
                continue
            if self._registry.passes(
                known, {"event": {"name": event.name, "id": encode(event.id, "event"), "data": event.data}}
            ):
                found.append(known)
        return found
