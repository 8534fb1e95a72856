"""Find the workers whose version of a handler takes a call's arguments. Versions differ during a rolling deploy."""

from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from wsaios.engines.remote.capacity import Capacity
from wsaios.engines.remote.messages import Registration
from wsaios.kernel.batch_definition import EXAMPLES, LABELS
from wsaios.kernel.model_kinds import EMBEDDING_MODEL
from wsaios.kernel.ports.engine import Attempt, Work
from wsaios.kernel.task import MODEL, Codec, kind_of

_RESPONSES: Final = b'"/v1/responses"'
_LABELS: Final = f'"{LABELS}"'.encode()
_EXAMPLES: Final = f'"{EXAMPLES}":"'.encode()
_DECODERS: Final = {
    Codec.JSON.value: msgspec.json.Decoder(dict[str, msgspec.Raw]).decode,
    Codec.MSGPACK.value: msgspec.msgpack.Decoder(dict[str, msgspec.Raw]).decode,
}


class Needs(NamedTuple):
    """What a call needs of a worker's handler.

    Attributes:
        names: The names of the arguments, once for each different set among the call's rows.
        responses_api: It is a request to a model's Responses API, which release 0.2.0 does not have.
        cleans_up: It is the clean-up of a cancelled durable function, which release 0.3.0 would run as a new task.
        has_labels: It asks a model for a label. An embedding model of release 0.6.0 would return a vector.
        has_examples: It gives a model examples, which an embedding model of release 0.7.0 would ignore.
        avoided: The workers that get it only if no other can, because their models lack some of its fields.
        worker: The only worker that may run it, for a `PinnedEngine`.
    """

    names: frozenset[frozenset[str]] = frozenset()
    responses_api: bool = False
    cleans_up: bool = False
    has_labels: bool = False
    has_examples: bool = False
    avoided: frozenset[str] = frozenset()
    worker: str = ""


def needs_of(work: Work) -> Needs:
    """Read what a call needs from its payloads. The result of a chain's previous handler needs nothing."""
    if work.handler.startswith(MODEL):
        asked = [_fields(attempt) or {} for attempt in work.attempts if _RESPONSES in attempt.payload]
        return Needs(
            responses_api=any(bytes(fields.get("url", b"")) == _RESPONSES for fields in asked),
            has_labels=any(_LABELS in attempt.payload for attempt in work.attempts),
            has_examples=any(_EXAMPLES in attempt.payload for attempt in work.attempts),
        )
    names = frozenset([frozenset(fields) for attempt in work.attempts if (fields := _fields(attempt)) is not None])
    return Needs(names, cleans_up=bool(work.attempts[0].cleans))


def matching(handler: str, needs: Needs, workers: Sequence[Capacity]) -> tuple[list[Capacity], str]:
    """Return those of a handler's workers that meet the needs, and the reason why one of the others does not."""
    offers = [worker.registration.handlers[handler] for worker in workers]
    declared: set[str] = set()
    if offers and (offers[0].spec.batched or offers[0].spec.batch_size > 1):
        declared.update(*(offer.schema.get("properties", ()) for offer in offers))
    reasons = [
        _missing_feature(handler, needs, worker.registration)
        or _mismatch(handler, needs, worker.registration, declared)
        for worker in workers
    ]
    suitable = [worker for worker, reason in zip(workers, reasons, strict=True) if not reason]
    if needs.avoided:
        suitable = [worker for worker in suitable if worker.worker not in needs.avoided] or suitable
    return suitable, next(filter(None, reasons), "")


def _missing_feature(handler: str, needs: Needs, registration: Registration) -> str:
    if needs.responses_api and not registration.release:
        return "has the Responses API; upgrade the workers of release 0.2.0"
    if needs.cleans_up and not registration.cleans_up:
        return "can run the clean-up of a cancelled function; upgrade the workers of release 0.3.0"
    if needs.has_examples and not registration.takes_examples:
        return "can learn from examples; upgrade the workers of release 0.7.0"
    kind = kind_of(registration.handlers[handler].spec)
    if needs.has_labels and kind is EMBEDDING_MODEL and not registration.embeds_labels:
        return "can choose labels with an embedding model; upgrade the workers of release 0.6.0"
    return ""


def _mismatch(handler: str, needs: Needs, registration: Registration, declared: set[str]) -> str:
    offer = registration.handlers[handler]
    spec = offer.spec
    for names in needs.names:
        if spec.batched or spec.batch_size > 1:
            # A row type ignores other fields, so only those count that another version of the handler would use.
            fields = offer.schema.get("properties")
            if fields and (unknown := (names & declared).difference(fields)):
                return f"has a version of {handler!r} that takes the field {min(unknown)!r}"
        elif spec.accepts is not None and not names <= spec.accepts:
            return f"has a version of {handler!r} that takes the argument {min(names - spec.accepts)!r:.80}"
        elif not names.issuperset(spec.required):
            return f"has a version of {handler!r} that runs without the argument {min({*spec.required} - names)!r}"
    return ""


def _fields(attempt: Attempt) -> dict[str, msgspec.Raw] | None:
    decode = _DECODERS.get(attempt.codec)
    try:
        return None if decode is None else decode(attempt.payload)
    except (ValueError, RecursionError):
        # The worker reports a payload that is invalid.
        return None
