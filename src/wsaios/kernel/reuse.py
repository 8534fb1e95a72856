"""The values with which a batch takes over the answers that other batches have paid for."""

from typing import Final

import msgspec

from wsaios.kernel.cascade import CascadeRow
from wsaios.kernel.usage import Spend

REUSED: Final = "reused"
"""The key, in a batch's metadata, of the number of rows that have reused an answer."""
MODEL_HISTORY: Final = "model_history"
"""The fact component that holds the `History` of each model's handler."""
History = list[tuple[int, str]]
"""The fingerprints that a handler has had, oldest first, each with the time (µs UTC) from which it applied."""


class Search(msgspec.Struct, frozen=True):
    """The core's request to look for answers to a batch's rows. The rows wait until it ends.

    Attributes:
        number: Tells the searches of one owner apart.
        fingerprints: For each of the batch's leading stages that is a model, its `HandlerSpec.fingerprints`.
        cheap_fingerprints: Those of its cheap model, if it has one.
    """

    batch: int
    number: tuple[int, int]
    fingerprints: tuple[tuple[str, ...], ...]
    cheap_fingerprints: tuple[str, ...] = ()


class FoundAnswer(msgspec.Struct, gc=False):
    """The `result` that the first `stages` stages gave for the task `source`, which the row `task` can reuse.

    `spend` has no tokens or cost. It only says how the answer ended. If `cheap` is set, it has the answer of a cheap
    model instead, which the row's own cascade may or may not keep.
    """

    task: int
    source: int
    stages: int
    result: bytes
    spend: Spend | None
    thinking: str
    cheap: CascadeRow | None = None
