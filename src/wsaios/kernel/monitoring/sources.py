"""What the reader of a Kafka topic reports about itself, for the metrics and for ``wsaios doctor``."""

from typing import Final

import msgspec

SOURCE_PROBLEMS: Final = "source_problems"
"""The collection of records that holds each source's `SourceProblem` as JSON, under the source's name."""


class SourceProblem(msgspec.Struct, frozen=True):
    """Why a source makes no progress, or only slow progress. `may_pass` is true if that may end by itself."""

    what: str
    remedy: str
    may_pass: bool = False


class SourceFigures(msgspec.Struct):
    """The current figures of a source. `records` counts the records that it has read, by what it did with them."""

    records: dict[str, int] = msgspec.field(default_factory=lambda: {"accepted": 0, "refused": 0, "skipped": 0})
    lag: int = 0
    unfinished: int = 0
    connected: bool = False
