"""The state store: a tree of JSON values that notifies watchers of changes."""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from wsaios.components.state.tree import ABSENT, Absent, FactTree, parts_of
from wsaios.components.state.watch import Callback, StateWrite, Watch
from wsaios.kernel.codec.json_value import JsonValue, bounded, checked, copied, same
from wsaios.ports.change import Change, Sink

Notify = Callable[[Callback, str, JsonValue, JsonValue], None]

FAILURES_KEPT: Final = 100
MAX_CHAIN: Final = 16


class WatchFailure(msgspec.Struct, frozen=True):
    """A record that the watcher `callback` raised `error` when it was notified of a change to `key`."""

    callback: Callback
    key: str
    error: Exception


class StateStore:
    """A tree of JSON values under dotted keys, with watchers.

    After ``set("a.b", 1)``, ``get("a")`` returns ``{"b": 1}``; after ``set("a", {"b": 1})``, ``get("a.b")`` returns 1.
    Values are copied on the way in and out.

    Args:
        sink: Receives one change per stored fact. A value set at one key is stored as one fact, so a write into a
            large dict stores the whole dict again.
        notify: Calls a watcher, given ``(callback, key, old, new)``. By default watchers are called synchronously,
            and the last 100 exceptions that they raise are kept in `watch_failures`.
    """

    component: Final = "state"

    def __init__(self, *, sink: Sink | None = None, notify: Notify | None = None) -> None:
        self._sink = sink
        self._notify = notify or self._notify_now
        self._tree = FactTree()
        self._watches: list[Watch] = []
        self._loaded = False
        self._chain = 0
        self.watch_failures: deque[WatchFailure] = deque(maxlen=FAILURES_KEPT)

    def get(self, key: str, default: JsonValue = None) -> JsonValue:
        """Return the value at `key`, a dict of everything below `key`, or `default` if there is neither."""
        found = self._tree.read(parts_of(key))
        return default if isinstance(found, Absent) else found

    def set(self, key: str, value: object) -> None:
        """Set the value at `key`, replacing everything at or below it.

        The last write wins: setting a key below a number or a string replaces that value with a dict. Setting an equal
        value changes nothing and notifies no watcher.

        Raises:
            InvalidInput: the key is invalid, or `value` is not JSON; the message names the offending part.
        """
        parts = parts_of(key)
        # The key's segments count towards the depth limit, because a value set below a fact becomes part of it.
        new = bounded(checked(value, f"state {key!r}", len(parts) - 1), f"state {key!r}")
        old = self._tree.read(parts)
        unchanged = not isinstance(old, Absent) and same(old, new)
        if unchanged and not self._tree.is_branch(parts):
            return
        above = {watch.stem for watch in self._watches if watch.is_above(key)}
        before = {stem: self._tree.read(parts_of(stem)) for stem in above}
        self._emit(self._tree.place(parts, new, bound=True))
        if not unchanged:
            self._notify_all(StateWrite(key, old, new), before)

    def snapshot(self) -> dict[str, JsonValue]:
        """Return a deep copy of the whole state."""
        everything = self._tree.read([])
        return everything if isinstance(everything, dict) else {}

    def watch(self, pattern: str, callback: Callback) -> Callable[[], None]:
        """Call ``callback(key, old, new)`` after each matching change. Return a function that unsubscribes.

        The pattern is ``*``, ``prefix*`` or an exact key. A wildcard watcher receives the key that was set or, if a
        dict was set above the prefix, each matching value in it that changed. An exact watcher receives every change to
        its key's value, whether the write was at, above or below that key. A missing value is passed as None.

        Raises:
            InvalidInput: the pattern has ``*`` anywhere but at its end, or `callback` is not callable.
        """
        watch = Watch(pattern, callback)
        self._watches.append(watch)

        def unsubscribe() -> None:
            if watch in self._watches:
                self._watches.remove(watch)

        return unsubscribe

    def load(self, facts: Iterable[tuple[str, object]]) -> None:
        """Load stored facts from (key, value) pairs without notifying watchers.

        The first call reapplies the values set since construction on top of the stored ones and sends each to the sink
        again, superseding the changes sent before. Later calls replace the whole state with `facts`.
        """
        pending = [] if self._loaded else self._tree.facts()
        self._loaded = True
        self._tree = FactTree()
        for key, stored in facts:
            self._tree.place(key.split("."), checked(msgspec.convert(stored, _Stored).value, f"stored state {key!r}"))
        for key, value in pending:
            self._emit(self._tree.place(key.split("."), value))

    def _emit(self, changes: Iterable[tuple[str, JsonValue | Absent]]) -> None:
        if self._sink is None:
            return
        for key, value in changes:
            # Wrap the value: None is a valid state value, but in a Change it means that the fact was deleted.
            stored = None if isinstance(value, Absent) else {"value": value}
            self._sink(Change(self.component, key, stored))

    def _notify_all(self, write: StateWrite, before: dict[str, JsonValue | Absent]) -> None:
        for watch in tuple(self._watches):
            if watch.is_above(write.key):
                found = self._tree.read(parts_of(watch.stem))
                events = iter([StateWrite(watch.stem, before.get(watch.stem, ABSENT), found)])
            else:
                events = watch.matches(write)
            for key, old, new in events:
                self._notify(watch.callback, key, _shown(old), _shown(new))

    def _notify_now(self, callback: Callback, key: str, old: JsonValue, new: JsonValue) -> None:
        try:
            self._call(callback, key, old, new)
        except Exception as error:  # noqa: BLE001 - watchers are user code; one failure must not stop the others
            self.watch_failures.append(WatchFailure(callback, key, error))

    def _call(self, callback: Callback, key: str, old: JsonValue, new: JsonValue) -> None:
        if self._chain == MAX_CHAIN:
            msg = f"watcher not called: watchers triggered each other {MAX_CHAIN} times in a row"
            raise RecursionError(msg)
        self._chain += 1
        try:
            callback(key, old, new)
        finally:
            self._chain -= 1


class _Stored(msgspec.Struct):
    value: object


def _shown(value: JsonValue | Absent) -> JsonValue:
    return None if isinstance(value, Absent) else copied(value)
