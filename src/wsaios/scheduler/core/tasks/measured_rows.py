"""What a row reserves in a provider's batch for the parts whose size only the provider can tell.

These are its attachments, and an answer without a token limit. At first such a row reserves a generous bound. If the
cap has no room for that, the first job is small, and later jobs go by the largest rows that have been measured.
"""

from collections.abc import Sequence
from math import ceil
from typing import Final

import msgspec

from wsaios.kernel.ports.engine import Ended, Report, Verdict
from wsaios.kernel.ports.job_actions import RowSize
from wsaios.kernel.provider_batch import MEASURED, Job
from wsaios.kernel.task import Batch

_IMAGE_TOKENS: Final = 50_000
"""About the most that a model counts for an image: gpt-4o-mini, for one of the largest size."""
_DOCUMENT_TOKENS: Final = 1_000_000
_ANSWER_TOKENS: Final = 64_000
_ANSWER_MARGIN: Final = 2
_TRUSTED_PER_ROW: Final = 10
"""For each measured row, this many rows at the provider go by the measurement. The others reserve the bound."""


class Measured(msgspec.Struct):
    """How many rows of a batch's handler have been measured, and the most that one of them had of each amount."""

    rows: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    attachments: int = 0
    attached_bytes: int = 0

    def covers(self, rows_ahead: int) -> bool:
        """Return whether a row may go by the measurement while so many others are at the provider."""
        return rows_ahead < self.rows * _TRUSTED_PER_ROW

    def margin(self, row: RowSize, *, trusted: bool) -> tuple[int, int]:
        """Return the input and output tokens that a row reserves beyond its known size: the bound, unless `trusted`."""
        read = row.images * _IMAGE_TOKENS + row.documents * _DOCUMENT_TOKENS
        written = _ANSWER_TOKENS if row.output_tokens is None else 0
        if not trusted:
            return read, written
        if self.attachments:
            scale = max(1, row.attachments / self.attachments, row.attached_bytes / max(1, self.attached_bytes))
            read = min(read, ceil(self.input_tokens * scale))
        return read, min(written, self.output_tokens * _ANSWER_MARGIN)


def measured_of(batch: Batch, handler: str) -> Measured:
    """Return what is known about the rows of a batch's handler."""
    return msgspec.convert(batch.meta.get(MEASURED, {}).get(handler, {}), Measured)


def measure(batch: Batch, job: Job, reports: Sequence[Report]) -> None:
    """Add the token counts that the provider has reported for rows of a job to the batch's metadata."""
    known = measured_of(batch, job.handler)
    for report in reports:
        if type(report) is Ended and (spend := report.spend) is not None and spend.tokens:
            if spend.estimated and report.verdict == Verdict.RETRY_AFTER:
                continue  # the provider has not returned this answer
            known.rows += 1
            known.input_tokens = max(known.input_tokens, spend.input_tokens)
            known.output_tokens = max(known.output_tokens, spend.output_tokens)
            known.attachments = max(known.attachments, job.attachments)
            known.attached_bytes = max(known.attached_bytes, job.attached_bytes)
    batch.meta[MEASURED] = batch.meta.get(MEASURED, {}) | {job.handler: msgspec.to_builtins(known)}
