"""The key of each row of a batch: a digest of its rendered request, and of how often that has occurred before it.

A batch's keys are computed when a search first needs them, so a batch that is never compared costs nothing. They are
then kept for a while, packed into a few records.
"""

from collections.abc import Iterator, Mapping
from hashlib import sha256
from itertools import chain, islice
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.batch_definition import BatchDefinition, definition_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ids import IdRange
from wsaios.kernel.ports.ledger import Payload, Reads, RecordsByKey
from wsaios.kernel.record import RecordChange
from wsaios.kernel.task import Batch, Codec
from wsaios.kernel.usage import DAY_US
from wsaios.scheduler.planning.rendering import decode_row, render_row, split_stored

REQUEST_KEYS: Final = "request_keys"
"""The collection of records that holds the keys, `PART_ROWS` of them under each ``BATCH/PART``."""
PART_ROWS: Final = 1000
KEY_BYTES: Final = 16
UNKNOWN: Final = bytes(KEY_BYTES)
"""The key of a row whose request the ledger no longer has."""
_KEPT_US: Final = 30 * DAY_US
_encode: Final = msgspec.json.Encoder().encode


class Part(NamedTuple):
    """The ids and keys of consecutive rows. `records` stores the keys, if they were just computed."""

    ids: list[int]
    keys: list[bytes]
    records: list[RecordChange]


class RequestKeys:
    """Computes the key of each row of one input, in order.

    A repeated request gets a different key each time, so that its n-th occurrence reuses the n-th earlier answer.
    """

    def __init__(self) -> None:
        self._seen: dict[bytes, int] = {}

    def next(self, arguments: Mapping[str, Any]) -> bytes:
        """Return the key of the next row, given the arguments with which it calls its model."""
        digest = sha256(_encode(_canonical(arguments))).digest()[:KEY_BYTES]
        before = self._seen.get(digest, 0)
        self._seen[digest] = before + 1
        return sha256(b"%b%d" % (digest, before)).digest()[:KEY_BYTES] if before else digest


def keys_of(reads: Reads, batch: Batch, now_us: int) -> Iterator[Part]:
    """Yield the keys of a sealed batch, in input order."""
    last = f"{batch.id}/{(batch.rows - 1) // PART_ROWS}"
    # All parts expire together, and must not do so during the search.
    stored = reads.asked(RecordsByKey(REQUEST_KEYS, (last,), now_us + DAY_US)).records
    definition, keys = definition_of(batch.meta), RequestKeys()
    numbers = chain.from_iterable(_spans(IdRange(*each)) for each in batch.ranges)
    for part, ids in enumerate(iter(lambda: list(islice(numbers, PART_ROWS)), [])):
        name = f"{batch.id}/{part}"
        if stored:
            packed = b"".join(each.value for each in reads.asked(RecordsByKey(REQUEST_KEYS, (name,), now_us)).records)
            yield Part(ids, [packed[at : at + KEY_BYTES] for at in range(0, len(ids) * KEY_BYTES, KEY_BYTES)], [])
            continue
        payloads = reads.payloads(ids)
        requests = (_arguments(definition, batch.handler, payloads.get(number)) for number in ids)
        found = [UNKNOWN if each is None else keys.next(each) for each in requests]
        yield Part(ids, found, [RecordChange(REQUEST_KEYS, name, b"".join(found), now_us + _KEPT_US)])


def _spans(ids: IdRange) -> Iterator[int]:
    for start in range(0, ids.length, PART_ROWS):
        yield from ids.span(start, min(PART_ROWS, ids.length - start))


def _arguments(definition: BatchDefinition, handler: str, payload: Payload | None) -> Mapping[str, Any] | None:
    """Return the arguments of a row's call to its first model.

    Return None if the row was pruned, or if a later stage has replaced its arguments.
    """
    if payload is None:
        return None
    try:
        if payload.codec == Codec.RAW:
            return render_row(definition, decode_row(split_stored(payload.data)[0]), handler)
        return decode_row(payload.data)
    except InvalidInput:
        return None


def _canonical(arguments: Mapping[str, Any]) -> list[tuple[str, Any]]:
    """Return a canonical form of a request, so that equivalent requests get the same digest.

    The order within a schema counts, since it is the order in which a model writes the fields.
    """
    found = dict(arguments)
    for name in ("prompt", "text"):
        if name in found and "messages" not in found:
            found["messages"] = [{"role": "user", "content": found.pop(name)}]
    if params := found.pop("params", None):
        found["params"] = sorted(params.items()) if isinstance(params, dict) else params
    return sorted(found.items())
