"""Warn the sender of a batch about models in its rows. Unlike a single task, a row is stored without hints."""

import logging
from collections.abc import AsyncIterable, AsyncIterator, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

from wsaios.engines.invoke.signatures.registered import registration_named
from wsaios.engines.invoke.warned import should_warn
from wsaios.kernel.codec.hints import NO_HINT, Hint, decode_hints, encode_hints
from wsaios.kernel.codec.library_values import to_builtin
from wsaios.kernel.tasks.task import MODEL

Row = Mapping[str, object]
Rows = Iterable[Row] | AsyncIterable[Row]

_FIRST_ROWS: Final = 1000
"""Later rows are checked only if these had a record, and only if their arguments have new types."""
_MAX_SHAPES: Final = 100
_OTHER_CLASS: Final = (
    "a row of a batch takes the first class that fits, so {} becomes {}; give each class a Literal field that tells "
    "it apart, or submit single tasks"
)
_ALL_SET: Final = (
    "in a row of a batch, the unset fields of {} count as set; send model_dump(by_alias=True, exclude_unset=True) "
    "in place of the model, or submit single tasks"
)
_encode: Final = msgspec.json.Encoder(enc_hook=to_builtin).encode


def with_warnings(handler: str, rows: Iterable[Row]) -> Iterator[Row]:
    """Yield the rows, and log, once for each class, that a model would lose its class or its unset fields."""
    check = _ModelCheck(handler)
    for row in rows:
        yield row
        if not check.is_done:
            check.add(row)


def with_warnings_on_loop(handler: str, rows: Rows) -> Rows:
    """Do the same for a reader that prefers to iterate asynchronously. A Django QuerySet allows both ways."""
    if isinstance(rows, AsyncIterable):
        return _with_warnings_async(handler, rows)
    given: object = rows  # the submission refuses anything else
    return with_warnings(handler, rows) if isinstance(given, Iterable) else rows


async def _with_warnings_async(handler: str, rows: AsyncIterable[Row]) -> AsyncIterator[Row]:
    check = _ModelCheck(handler)
    async for row in rows:
        yield row
        if not check.is_done:
            check.add(row)


class _ModelCheck:
    """Checks the first row of each shape in one batch. Rows have the same shape if they have the same hints."""

    def __init__(self, handler: str) -> None:
        self._handler = handler
        self._shapes: set[bytes] = set()
        self._types: set[tuple[type, ...]] = set()
        self._count = 0
        self.is_done = str(handler).startswith(MODEL)

    def add(self, row: Row) -> None:
        """Check a row. It must have been encoded already, because this uses up an iterator in it."""
        self._count += 1
        with suppress(Exception, SystemExit):  # this runs the user's code
            types = tuple(map(type, row.values()))
            if self._count > _FIRST_ROWS and types in self._types:
                return
            self._types.add(types)
            hints = encode_hints(row)
            if hints and hints not in self._shapes:
                self._shapes.add(hints)
                for place, reason in _losses(*self._arrivals(row, hints)):
                    self._warn(place, reason)
        self.is_done = len(self._shapes) >= _MAX_SHAPES if self._shapes else self._count >= _FIRST_ROWS

    def _arrivals(self, row: Row, hints: bytes) -> tuple[Hint, Hint | None]:
        """Describe what the handler would get from a single task and, if this process can tell, from a batch."""
        handler = registration_named(self._handler)
        if handler is None:
            return decode_hints(hints), None
        if handler.convert is None:
            return NO_HINT, NO_HINT
        data = _encode(dict(row))
        single = handler.convert(msgspec.json.decode(data), hints)
        in_batch = handler.convert(msgspec.json.decode(data))
        return _described(single), _described(in_batch)

    def _warn(self, place: str, reason: str) -> None:
        if should_warn("sent rows", self._handler, reason):
            logging.getLogger("wsaios").warning("%s will not get %s as it was sent: %s", self._handler, place, reason)


def _described(arguments: Any) -> Hint:
    # A batched handler may take its row as one record.
    return decode_hints(encode_hints(arguments if isinstance(arguments, dict) else {"row": arguments}))


def _losses(single: Hint, in_batch: Hint | None, place: str = "") -> Iterator[tuple[str, str]]:
    """Yield the place of each record that a batch changes, with the reason."""
    if in_batch is not None and (single.module, single.name) != (in_batch.module, in_batch.name):
        yield place, _OTHER_CLASS.format(single.name, in_batch.name or "dict")
        return
    if set(single.unset).difference(() if in_batch is None else in_batch.unset):
        yield place, _ALL_SET.format(single.name)
    for key, field in single.fields.items():
        other = None if in_batch is None else in_batch.fields.get(key, NO_HINT)
        yield from _losses(field, other, f"{place}.{key}" if place else key)
    others = {} if in_batch is None else dict(enumerate(in_batch.items))
    for index, item in enumerate(single.items):
        yield from _losses(item, None if in_batch is None else others.get(index, NO_HINT), f"{place}[...]")
