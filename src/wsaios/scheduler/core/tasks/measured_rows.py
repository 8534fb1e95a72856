"""Estimate how many tokens of a cap a row must reserve while it is in a provider batch.

Two parts of a row have a size that only the provider can tell: its attachments, and an answer without a token limit. At
first, a row reserves a generous upper bound for them. If the cap has no room for that, the first job is small. Later
jobs reserve as much as the largest rows for which the provider has reported tokens.
"""

from collections.abc import Sequence
from math import ceil
from typing import Final

import msgspec

from wsaios.kernel.ports.engine import Ended, Report, Verdict
from wsaios.kernel.ports.job_actions import RowSize
from wsaios.kernel.providers.provider_batch import Job
from wsaios.kernel.tasks.task import Batch

_IMAGE_TOKENS: Final = 50_000
"""About the most that a model counts for an image: gpt-4o-mini, for one of the largest size."""
_DOCUMENT_TOKENS: Final = 1_000_000
_ANSWER_TOKENS: Final = 64_000
_ANSWER_MARGIN: Final = 2
"""An answer reserves this many times the tokens of the longest one so far."""
_TRUSTED_PER_ROW: Final = 10
"""Each measured row lets this many rows at the provider use the measurement. The others reserve the upper bound."""


class Measured(msgspec.Struct):
    """The number of measured rows of a batch's handler, and the largest amounts that any of them had."""

    rows: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    attachments: int = 0
    attached_bytes: int = 0

    def covers(self, rows_ahead: int) -> bool:
        """Return whether a row may use the measurement, while `rows_ahead` other rows are at the provider."""
        return rows_ahead < self.rows * _TRUSTED_PER_ROW

    def margin(self, row: RowSize, *, trusted: bool) -> tuple[int, int]:
        """Return the input and output tokens that a row reserves beyond its known size.

        These are the upper bounds, unless the measurement is `trusted` for this row.
        """
        input_tokens = row.images * _IMAGE_TOKENS + row.documents * _DOCUMENT_TOKENS
        output_tokens = _ANSWER_TOKENS if row.output_tokens is None else 0
        if not trusted:
            return input_tokens, output_tokens
        if self.attachments:
            scale = max(1, row.attachments / self.attachments, row.attached_bytes / max(1, self.attached_bytes))
            input_tokens = min(input_tokens, ceil(self.input_tokens * scale))
        return input_tokens, min(output_tokens, self.output_tokens * _ANSWER_MARGIN)


def measured_of(batch: Batch, handler: str) -> Measured:
    """Return what is known about the rows of a batch's handler."""
    return msgspec.convert(batch.meta.get("provider_batch_sizes", {}).get(handler, {}), Measured)


def measure(batch: Batch, job: Job, reports: Sequence[Report]) -> None:
    """Add the token counts that the provider has reported for rows of a job to the batch's metadata."""
    measured = measured_of(batch, job.handler)
    for report in reports:
        if type(report) is Ended and (spend := report.spend) is not None and spend.tokens:
            if spend.estimated and report.verdict == Verdict.RETRY_AFTER:
                continue  # the provider has not returned this answer
            measured.rows += 1
            measured.input_tokens = max(measured.input_tokens, spend.input_tokens)
            measured.output_tokens = max(measured.output_tokens, spend.output_tokens)
            measured.attachments = max(measured.attachments, job.attachments)
            measured.attached_bytes = max(measured.attached_bytes, job.attached_bytes)
    sizes = batch.meta.get("provider_batch_sizes", {})
    batch.meta["provider_batch_sizes"] = sizes | {job.handler: msgspec.to_builtins(measured)}
