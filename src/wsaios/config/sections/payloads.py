"""The ``[payloads]`` table."""

from typing import Annotated

import msgspec

from wsaios.kernel.storage.blobs import MAX_MODEL_BYTES, MODEL_BYTES


class PayloadsConfig(msgspec.Struct, frozen=True):
    """The limit on the size of model calls.

    Attributes:
        model_mib: The largest request to a model, with its attachments, and the largest answer. Both are measured as
            JSON.
        keep_requests: Whether to keep what durable functions ask models, for `wsaios task transcript`. The requests
            are pruned with their task, and keys with the submitter role can read them.
    """

    model_mib: Annotated[int, msgspec.Meta(ge=1, le=MAX_MODEL_BYTES >> 20)] = MODEL_BYTES >> 20
    keep_requests: bool = False

    @property
    def model_bytes(self) -> int:
        """The same limit in bytes."""
        return self.model_mib << 20
