"""Read the stored arguments of a task as JSON."""

from typing import Final

import msgspec

from wsaios.kernel.ports.ledger import Payload, TaskView
from wsaios.kernel.task import Codec, Flag

NOT_KEPT: Final = b"null"


def task_arguments(view: TaskView) -> bytes:
    """Return a task's arguments as a JSON object, or `NOT_KEPT` for an online call, even while it runs."""
    return NOT_KEPT if view.row.body.flags & Flag.TRANSIENT else arguments_json(view.payload)


def arguments_json(payload: Payload | None) -> bytes:
    """Return a payload as a JSON object, or `NOT_KEPT`.

    When a task moves to its next handler, the last result replaces its arguments. It is given as `previous_result`.
    """
    if payload is None or payload.codec == Codec.RAW:
        return NOT_KEPT
    if payload.codec == Codec.MSGPACK:
        return msgspec.json.encode(msgspec.msgpack.decode(payload.data))
    return b'{"previous_result":%b}' % payload.data[1:-1] if payload.data[:1] == b"[" else payload.data
