"""Read back what a task was asked, and what the row of a batch was, from its stored payload."""

from contextlib import suppress
from typing import Final

import msgspec

from wsaios.definitions.rendering import FORMATS, columns_of, decode_row, render_row, render_stage, split_stored
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.models.model_kinds import LANGUAGE_MODEL
from wsaios.kernel.ports.ledger import Payload, TaskView
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Codec, Flag, HandlerSpec, kind_of

NOT_KEPT: Final = b"null"


def keeps_arguments(view: TaskView) -> bool:
    """Return False for a gateway request, and for a child of `Context.call` that has succeeded."""
    body = view.row.body
    is_erased = body.durable is not None and body.durable.parent and view.row.state == State.SUCCEEDED
    return not (is_erased or body.flags & Flag.TRANSIENT)


def arguments_json(payload: Payload | None) -> bytes:
    """Return a payload as a JSON object, or `NOT_KEPT`.

    When a task moves to its next handler, the last result replaces its arguments. It is given as `previous_result`.
    """
    if payload is None or payload.codec == Codec.RAW:
        return NOT_KEPT
    if payload.codec == Codec.MSGPACK:
        return msgspec.json.encode(msgspec.msgpack.decode(payload.data))
    # A later stage's payload is a JSON list whose only item is the previous result.
    if payload.data.startswith(b"["):
        return b'{"previous_result":%b}' % payload.data[1:-1]
    return payload.data


def rendered_json(definition: BatchDefinition, stored: bytes, handler: str, spec: HandlerSpec | None) -> bytes:
    """Return the arguments with which a stored row calls `handler`, in the form of `arguments_json`."""
    row, result = split_stored(stored)
    with suppress(InvalidInput):  # the task's failure says why it has no request
        if result is None:
            return msgspec.json.encode(render_row(definition, decode_row(row), handler, spec))
        if (template := definition.then_prompt(handler, stored)) is not None:
            name = (kind_of(spec) or LANGUAGE_MODEL).input_name
            return msgspec.json.encode({name: render_stage(template, decode_row(row), msgspec.json.decode(result))})
    return NOT_KEPT if result is None else b'{"previous_result":%b}' % result


def stored_formats(payload: Payload) -> dict[str, str] | None:
    """Return the formats of a workbook's cells in the payload of a batch's row, or None if it has none."""
    if payload.codec == Codec.RAW and FORMATS.encode() in payload.data:
        with suppress(InvalidInput, msgspec.ValidationError):  # a client may have a column of that name
            return msgspec.convert(decode_row(split_stored(payload.data)[0]).get(FORMATS), dict[str, str])
    return None


def stored_columns(payload: Payload | None) -> dict[str, object] | None:
    """Return the input's columns in the payload of a batch's row, or None if it has only arguments."""
    if payload is not None and payload.codec == Codec.RAW:
        with suppress(InvalidInput):
            return columns_of(decode_row(split_stored(payload.data)[0]))
    return None
