"""What a batch asks of the scheduler, and why it has stopped. Both are stored in the batch's metadata."""

from typing import Final, Literal

import msgspec

from wsaios.kernel.stage import Meta, queues
from wsaios.kernel.task import MODEL, Batch
from wsaios.kernel.usage import Cap

DEFINITION: Final = "definition"
STOP: Final = "stop"
DIGEST: Final = "idempotency_digest"
"""The digest of the submission, for a batch with an idempotency key."""
OUTAGE_TIMEOUT_S: Final = 600.0
OnStop = Literal["fail", "pause"]


class BatchDefinition(msgspec.Struct, frozen=True, kw_only=True):
    """The options that apply to a batch as a whole.

    Ledgers store it, so it only ever gains fields, each with a default.

    Attributes:
        hold: Whether to hold the batch while its provider is down, and to stop it when calls cannot succeed. None
            means yes for models and no for other handlers.
        outage_timeout_s: How long an outage may last before the batch stops.
        on_stop: Whether a stop fails the remaining rows without calling them, or pauses the batch.
        max_cost, token_budget: The cost and the tokens after which no more calls start. A cap always pauses the batch.
    """

    hold: bool | None = None
    outage_timeout_s: float = OUTAGE_TIMEOUT_S
    on_stop: OnStop = "fail"
    max_cost: float | None = None
    token_budget: int | None = None

    @property
    def cap(self) -> Cap | None:
        """Its cap on tokens and cost, or None if it has none."""
        return Cap.of(self.token_budget, self.max_cost)

    def holds(self, handler: str) -> bool:
        """Return whether failures of this handler's provider hold and stop the batch."""
        return handler.startswith(MODEL) if self.hold is None else self.hold


class Stop(msgspec.Struct, frozen=True):
    """Why a batch stopped by itself.

    Attributes:
        reason: ``outage``, ``account``, ``refused``, ``unusable``, ``cap`` or ``uncounted``.
        message: The provider's last error, or the cap that was reached.
    """

    reason: str
    message: str

    def __str__(self) -> str:
        """Return the reason in words, followed by the message."""
        words = _REASONS.get(self.reason)
        return f"{words}: {self.message}" if words else self.message


_REASONS: Final = {
    "outage": "the provider was down for longer than the outage timeout",
    "account": "the provider rejects every call; check the key, the credit and the model",
    "refused": "the provider refused all of the first rows for the same reason",
    "unusable": "all of the first rows were paid for, and none gave a usable answer",
}
_DEFAULT: Final = BatchDefinition()


def definition_of(meta: Meta) -> BatchDefinition:
    """Return a batch's definition, or the default one if none is stored."""
    return msgspec.convert(meta[DEFINITION], BatchDefinition) if DEFINITION in meta else _DEFAULT


def put_definition(meta: Meta, definition: BatchDefinition) -> None:
    """Store a definition in a batch's metadata. The default one takes no space."""
    if definition == _DEFAULT:
        meta.pop(DEFINITION, None)
    else:
        meta[DEFINITION] = msgspec.to_builtins(definition)


def stop_of(meta: Meta) -> Stop | None:
    """Return why a batch has stopped, or None if it has not."""
    return msgspec.convert(meta[STOP], Stop) if STOP in meta else None


def pauses(definition: BatchDefinition, stop: Stop) -> bool:
    """Return whether this stop pauses the batch, rather than failing its remaining rows."""
    return definition.on_stop == "pause" or stop.reason in {"cap", "uncounted"}


def handlers_of(batch: Batch) -> list[str]:
    """Return the handlers of all stages of a batch, in order."""
    return [batch.handler, *(queue.handler for queue in queues(batch.meta))]
