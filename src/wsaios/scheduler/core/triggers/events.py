"""Emitted events. Each is delivered once to the triggers that exist when it is emitted, and to core listeners."""

from collections import deque
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Final, Protocol

import msgspec

from wsaios.kernel.errors import InvalidInput, NotPossible, QuotaExceeded
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Emit, Token
from wsaios.kernel.ports.ledger import IdempotencyOf, IdempotencyRow, QueryResult
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.kernel.workflows.trigger import EmittedEvent, Occurrence
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.admission import CLIENT_WINDOW_US
from wsaios.scheduler.core.triggers.firing import Firing
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger, TriggerRegistry

EMITTED: Final = "\0event"
"""The placeholder tenant under which the client tokens of emitted events are stored as idempotency keys.

The `task` field of such a key holds the event's id.
"""
MAX_FILTER_STEPS: Final = 10_000_000
"""The most that a tenant's trigger filters may cost for one event, in expression cost units: about half a second."""
UNDELIVERED: Final = "event"
"""Fact component for events accepted by a leader that cannot fire triggers. The next leader that can delivers them."""


class EventListener(Protocol):
    """A recipient of emitted events other than a trigger."""

    def ready(self, event: EmittedEvent) -> bool:
        """Return whether the listener can take the event in this step. If not, it is asked again in the next."""

    def admit(self, event: EmittedEvent) -> None:
        """Raise `InvalidInput` or `QuotaExceeded` if a new event must be refused."""

    def receive(self, event: EmittedEvent) -> bool:
        """Receive the event, and return whether anything waited for it. Any changes are part of the current commit."""


class PendingEvent:
    """An undelivered event and the requests that wait for it. `stored` is true if it is already stored as a fact."""

    __slots__ = ("audit_records", "client_token", "delivered", "event", "stored", "tokens")

    def __init__(self, event: EmittedEvent, request: Emit | None) -> None:
        self.event = event
        self.client_token = request.client_token if request is not None else ""
        self.tokens: list[Token] = [request.token] if request is not None else []
        self.audit_records = request.audit_records if request is not None else ()
        self.stored = request is None
        self.delivered = False


class Events:
    """Accepts emitted events and delivers them in arrival order.

    An event is normally not stored. Instead, the commit that acknowledges it contains all the work that it starts.
    `listeners` receive each event in the same step as the triggers. While any listener is not ready, events wait and
    are not acknowledged.

    A leader that cannot fire triggers (`fires=False`) stores its events for the next one. Such an event is `heard` if
    the listeners have already received it.

    A trigger's `spec.owner` is the tenant that declared it over the network, and is empty for an operator's trigger.
    """

    def __init__(
        self,
        table: TaskTable,
        registry: TriggerRegistry,
        firing: Firing,
        listeners: Iterable[EventListener],
        *,
        fires: bool,
    ) -> None:
        self._table = table
        self._registry = registry
        self._firing = firing
        self._can_fire = fires
        self.listeners = list(listeners)
        self._queue: deque[PendingEvent] = deque()
        self._by_client_token: dict[str, PendingEvent] = {}
        self._delivered_tokens: list[str] = []

    def recover(self, facts: Sequence[tuple[str, str, Any]]) -> None:
        """Queue the stored events that a previous leader could not deliver."""
        stored = [msgspec.convert(value, EmittedEvent) for component, _, value in facts if component == UNDELIVERED]
        for event in sorted(stored, key=lambda event: event.id):
            if self._can_fire or not event.heard:
                self._queue.append(PendingEvent(event, None))
                self._table.active.events = True

    def emit(self, request: Emit) -> None:
        """Accept an event, unless it is a resend of one that was already accepted under its client token."""
        if request.again and request.client_token:
            query = IdempotencyOf(((EMITTED, request.client_token),), self._table.now_us)
            self._table.ask(query, partial(self._resend_checked, request))
        else:
            self._accept(request)

    def deliver(self) -> None:
        """Deliver queued events in order, stopping at the first for which a listener is not ready."""
        while self._queue:
            event = self._queue[0].event
            if not event.heard and not all(listener.ready(event) for listener in self.listeners):
                return
            pending = self._queue.popleft()
            pending.delivered = True
            self._deliver(pending)

    def settle(self) -> None:
        """Forget the client tokens of delivered events. From this commit on, a resend is recognized from the ledger."""
        for token in self._delivered_tokens:
            self._by_client_token.pop(token, None)
        self._delivered_tokens.clear()
        self._table.active.events = bool(self._queue)

    def _resend_checked(self, request: Emit, answer: QueryResult) -> None:
        if answer.keys:
            self._table.reply(request.token, answer.keys[0].task)
        else:
            self._accept(request)

    def _accept(self, request: Emit) -> None:
        """Queue a new event. A resend of one that is still in memory gets the same reply as the original."""
        pending = self._by_client_token.get(request.client_token)
        if pending is not None and pending.delivered:
            self._table.reply(request.token, pending.event.id)
        elif pending is not None:
            pending.tokens.append(request.token)
        else:
            table = self._table
            event_id = table.ids.one(table.now_us)
            event = EmittedEvent(event_id, request.name, request.data, table.now_us, tenant=request.tenant)
            pending = PendingEvent(event, request)
            self._queue.append(pending)
            table.active.events = True
            if request.client_token:
                # A resend may be looked up in the ledger before this event's idempotency row is written.
                self._by_client_token[request.client_token] = pending
            self.deliver()

    def _deliver(self, pending: PendingEvent) -> None:
        """Give an event to the listeners and the triggers, and acknowledge it. Refuse a new one if any has no room."""
        table = self._table
        event = pending.event
        try:
            matching = self._matching_triggers(event, may_refuse=not pending.stored) if self._can_fire else []
            if not pending.stored:
                self._firing.check_room(matching, event)
                for listener in self.listeners:
                    listener.admit(event)
        except (NotPossible, InvalidInput, QuotaExceeded) as error:
            self._by_client_token.pop(pending.client_token, None)
            self._reply(pending, error)
            return
        if not event.heard:
            for listener in self.listeners:
                if listener.receive(event):
                    table.commit.records += pending.audit_records
        table.id_high = max(table.id_high, event.id)
        if pending.client_token:
            until_us = table.now_us + CLIENT_WINDOW_US
            table.commit.keys.append(IdempotencyRow(EMITTED, pending.client_token, event.id, "", until_us))
            self._delivered_tokens.append(pending.client_token)
        if self._can_fire:
            self._fire(event, matching)
        self._update_stored_event(pending)
        self._reply(pending)

    def _update_stored_event(self, pending: PendingEvent) -> None:
        """Store the event as a fact if triggers cannot fire here, and delete that fact once they have received it."""
        event = pending.event
        facts = self._table.commit.facts
        if not self._can_fire:
            stored = msgspec.structs.replace(event, heard=event.heard or bool(self.listeners))
            facts.append((UNDELIVERED, str(event.id), msgspec.to_builtins(stored)))
        elif pending.stored:
            facts.append((UNDELIVERED, str(event.id), None))

    def _reply(self, pending: PendingEvent, error: Exception | None = None) -> None:
        for token in pending.tokens:
            self._table.reply(token, None if error is not None else pending.event.id, error)

    def _fire(self, event: EmittedEvent, matching: list[RegisteredTrigger]) -> None:
        for trigger in matching:
            details = {"name": event.name, "id": encode(event.id, "event"), "data": event.data}
            self._firing.fire(trigger, Occurrence(event.at_us, f"{trigger.spec.name}!{event.id}", event=details))

    def _matching_triggers(self, event: EmittedEvent, *, may_refuse: bool) -> list[RegisteredTrigger]:
        """Return the tenant's triggers whose filters accept an event.

        With `may_refuse`, raise `InvalidInput` if they take too long.
        """
        matching = []
        tenant = event.tenant or DEFAULT_TENANT
        cost_limit = self._registry.spent + MAX_FILTER_STEPS
        for trigger in self._registry.on_event(event.name):
            # A stored event may be older than the trigger.
            if trigger.status.since_us > event.at_us or (trigger.spec.owner or DEFAULT_TENANT) != tenant:
                continue
            if may_refuse and trigger.spec.owner and self._registry.spent > cost_limit:
                raise InvalidInput("event", "the filters of its triggers take too long; filter in a handler instead")
            details = {"name": event.name, "id": encode(event.id, "event"), "data": event.data}
            if self._registry.passes(trigger, {"event": details}):
                matching.append(trigger)
        return matching
