"""The ``[payloads]`` table."""

from typing import Annotated

import msgspec

from wsaios.kernel.blobs import MAX_MODEL_BYTES, MODEL_BYTES


class PayloadsConfig(msgspec.Struct, frozen=True):
    """`model_mib` limits a model's request, with its attachments, and its answer. Both are measured as JSON."""

    model_mib: Annotated[int, msgspec.Meta(ge=1, le=MAX_MODEL_BYTES >> 20)] = MODEL_BYTES >> 20

    @property
    def model_bytes(self) -> int:
        """The same limit in bytes."""
        return self.model_mib << 20
