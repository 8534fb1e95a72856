"""Commit the results of a provider's batch that has ended, each exactly once."""

import asyncio
import tempfile
from collections.abc import Awaitable, Callable
from functools import partial
from typing import IO, Any, Final

from wsaios.engines.invoke.outcomes import failed, raised
from wsaios.engines.invoke.usage import add_charges
from wsaios.engines.invoke.verdicts import RetryAfter
from wsaios.engines.provider.classify import cause_of
from wsaios.inference.endpoints.api_key import hide_credentials
from wsaios.inference.provider_batches.api import BatchApi, Status, row_of
from wsaios.inference.provider_batches.host import Host, adapter_of
from wsaios.inference.provider_batches.queue_quota import is_queue_full, stated_limit
from wsaios.inference.provider_batches.rows import AnswerReader, Outcome, SentRow, SentRows, attempt_of
from wsaios.inference.serving.cache_owners import CacheOwner
from wsaios.kernel.batches.batch_definition import Stop
from wsaios.kernel.codec.foreign_json import decode_response
from wsaios.kernel.costs.prices import BATCH_TIER
from wsaios.kernel.costs.usage import Charge
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Cause, Report, Returned
from wsaios.kernel.ports.job_actions import StopSending
from wsaios.kernel.providers.provider_batch import Job

_COMMIT_ROWS: Final = 500
_COMMIT_BYTES: Final = 4 << 20
_decode: Final = partial(decode_response, kind=dict[str, Any])
Commit = Callable[[int, list[Report]], Awaitable[None]]
"""Commits reports, together with the number of outcomes so far."""


class JobResults:
    """Gives each row of a job its outcome. Answers come first, then errors and the rows without a result."""

    def __init__(self, host: Host, api: BatchApi, job: Job, sent: SentRows, status: Status) -> None:
        self._host = host
        self._api = api
        self._job = job
        self._sent = sent
        self._status = status
        self._invalid = {row: error for row, error in status.errors if row is not None and 0 <= row < job.rows}
        self._stop: Stop | None = None
        model = host.model(job.handler)
        definition = host.definition(job.batch)
        self._adapter = None if model is None else adapter_of(model)
        params = [definition.params, None if model is None else model.config.params]
        for _, error in status.errors:
            hide_credentials(error, params)
        holds = definition.holds(job.handler)
        self._reader = AnswerReader(api, job, host.writer, model, self._adapter, params, holds=holds)

    async def commit(self, commit: Commit) -> None:
        """Download the results, and commit those that are not committed yet."""
        job = self._job
        model = self._host.model(self._job.handler)
        await self._read_refusal()
        if self._status.lost and not job.settled:
            message = "the provider returns none of the rows that its batch had finished; they count as paid for"
            self._host.log.warning(message, batch=encode(job.batch, "batch"), rows=self._status.lost)
        with tempfile.TemporaryFile() as file:
            await self._api.download(self._status, file)
            places = await asyncio.to_thread(self._places, file)
            answered = {row for row in range(job.rows) if row in places and not places[row][0]}
            self._accept(answered)
            order = sorted(range(job.rows), key=lambda row: (row not in answered, row))
            reports = list[Report]()
            answers = {}
            size_bytes = 0
            for count, row in enumerate(order[job.settled :], job.settled + 1):
                sent = self._sent.rows[row]
                if row in places:
                    file.seek(places[row][1])
                    size_bytes += len(line := file.readline())
                    outcome = await self._reader.read(sent, self._sent.readings[sent.reading], _decode(line))
                else:
                    outcome = self._without_result(row)
                reports += outcome.reports
                if outcome.account_error is not None:
                    self._stop = Stop("account", str(outcome.account_error))
                if outcome.answer is not None and sent.cache_key:
                    answers[sent.cache_key] = outcome.answer
                if len(reports) >= _COMMIT_ROWS or size_bytes >= _COMMIT_BYTES or count == job.rows:
                    if model is not None and model.cache is not None:
                        await model.cache.keep(answers, dict.fromkeys(answers, CacheOwner(job.tenant, job.batch)))
                    await self._stop_batch()
                    await commit(count, reports)
                    reports = []
                    answers = {}
                    size_bytes = 0

    async def _read_refusal(self) -> None:
        """Learn from a batch that has failed as a whole. Unless a row or the queue is at fault, ours has to stop."""
        host = self._host
        job = self._job
        for row, error in self._status.errors:
            if is_queue_full(error):
                too_long = job.rows == 1 and (stated_limit(error) or job.input_tokens) < job.input_tokens
                self._invalid = {0: error} if too_long else {}
                await host.quotas.refused(job, error, host.queued_tokens(job.account, job.handler) - job.input_tokens)
                return
            if cause_of(error) == Cause.ACCOUNT:
                self._stop = Stop("account", str(error))
                self._invalid = {}
            elif row not in self._invalid:
                self._stop = self._stop or Stop("provider_batch", f"{self._status.id} has failed: {error}")
        if not self._status.errors:
            await host.quotas.accepted(job)

    def _places(self, file: IO[bytes]) -> dict[int, tuple[bool, int]]:
        """Return by row whether its line lacks an answer, and the line's offset."""
        places: dict[int, tuple[bool, int]] = {}
        offset = file.seek(0)
        for text in file:
            # A line that is cut off raises: its row may have been paid for, so the download is repeated.
            line = _decode(text.removeprefix(b"\xef\xbb\xbf")) if text.strip() else {}
            if (row := row_of(self._job.token, line.get("custom_id") or line.get("key"))) is not None:
                place = not self._api.succeeded(line), offset + 3 * text.startswith(b"\xef\xbb\xbf")
                places[row] = min(place, places.get(row, place))
            offset += len(text)
        return places

    def _accept(self, answered: set[int]) -> None:
        """Tell the adapter which of its fields the server has taken."""
        if self._adapter is not None:
            for at in {self._sent.rows[row].reading for row in answered}:
                self._adapter.accept(self._sent.readings[at].added)

    def _lost(self, row: SentRow) -> Outcome:
        """Charge a row what it had reserved, since the provider does not say what it used, and send it again."""
        job = self._job
        written = max(0, job.reserved_tokens - job.input_tokens) // job.rows
        ended = raised([attempt_of(row.ref)], RetryAfter(0, "the provider has not returned the answer"))
        charge = Charge(job.handler, row.input_tokens, written, estimated=True, service_tier=BATCH_TIER)
        add_charges(ended, {row.ref[0]: [charge]})
        return Outcome([*ended])

    def _without_result(self, row: int) -> Outcome:
        ref = self._sent.rows[row].ref
        if row in self._invalid:
            return Outcome([*raised([attempt_of(ref)], self._invalid[row])])
        # The provider says only how many rows it had finished, so the first ones stand for them.
        if row < self._status.lost:
            return self._lost(self._sent.rows[row])
        if self._status.whole:
            # This uses up an attempt, so that a row which is always left out cannot be sent for ever.
            return Outcome([*failed([attempt_of(ref)], "NoResult", f"{self._status.id} has no result for this row")])
        return Outcome([Returned(*ref)])

    async def _stop_batch(self) -> None:
        """Stop the batch before its rows are ready again."""
        stop = self._stop
        self._stop = None
        if stop is not None:
            await self._host.act(StopSending(self._job.batch, self._job.handler, stop))
