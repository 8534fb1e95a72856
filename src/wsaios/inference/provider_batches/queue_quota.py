"""Learn from a provider's refusals how many input tokens may be queued for a model."""

import re
import time
from contextlib import suppress
from http import HTTPStatus
from typing import Final

import msgspec

from wsaios.inference.openai.errors import ApiError
from wsaios.kernel.errors import LedgerUnavailable, Unacknowledged
from wsaios.kernel.providers.provider_batch import Job
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler.service.storage.records import RecordService

_QUEUE_FULL: Final = re.compile(r"token_limit_exceeded|enqueued|processing queue|queued", re.IGNORECASE)
_TOO_LARGE: Final = re.compile(r"file (?:is )?too large", re.IGNORECASE)
_STATED: Final = re.compile(r"limit(?: of|:| is)? ([0-9][0-9,]*) (?:enqueued )?tokens", re.IGNORECASE)
_OF_STATED: Final = 0.9
"""The share of a stated limit that is used, since our token counts are estimates."""
_GROWTH: Final = 1.25
_COLLECTION: Final = "provider_batch.quotas"
_KEPT_US: Final = 7 * 86_400_000_000
"""How long a limit applies after the last refusal. It is then learned again, since the provider may have raised it."""
MAX_WAIT_S: Final = 60.0
FIRST_WAIT_S: Final = 1.0


def is_too_large(error: ApiError) -> bool:
    """Return whether a batch was refused for its bytes, which waiting does not change."""
    return error.status_code == HTTPStatus.REQUEST_ENTITY_TOO_LARGE or bool(_TOO_LARGE.search(str(error.body)))


def is_queue_full(error: ApiError) -> bool:
    """Return whether a batch was refused for its size, or for that of all unfinished batches together."""
    return is_too_large(error) or bool(_QUEUE_FULL.search(str(error.body)))


def stated_limit(error: ApiError) -> int | None:
    """Return the limit in tokens that a refusal names."""
    match = _STATED.search(str(error))
    return int(match[1].replace(",", "")) if match else None


class QueueQuota:
    """The limit for one model of one account. Other users' batches count too, so it grows again after a success.

    Attributes:
        tokens: None until a batch has been refused.
        not_before_s: The monotonic time before which no batch should be created.
        stated: The usable part of the limit that the provider has named.
        expires_us: When the limit is forgotten.
    """

    def __init__(self, tokens: int | None = None, stated: int | None = None, expires_us: int = 0) -> None:
        self.tokens = tokens
        self.not_before_s = 0.0
        self.stated = stated
        self.expires_us = expires_us
        self._refusals = 0

    def refused(self, error: ApiError, tokens: int, others: int) -> None:
        """Record that a batch of `tokens` was refused while our other batches had `others` queued."""
        self.expires_us = time.time_ns() // 1000 + _KEPT_US
        if stated := stated_limit(error):
            self.stated = round(stated * _OF_STATED)
        explains = self.stated is not None and self.stated < tokens + others
        estimate = self.stated if explains and self.stated else others + tokens // 2
        self.tokens = max(1, min(estimate, self.tokens or estimate))
        if not others:
            self.not_before_s = time.monotonic() + min(MAX_WAIT_S, FIRST_WAIT_S * (2 ** min(self._refusals, 9) - 1))
            self._refusals += 1

    def accepted(self) -> None:
        """Record that a batch has run."""
        self._refusals = 0
        if self.tokens is not None:
            grown = round(self.tokens * _GROWTH) + 1
            self.tokens = min(grown, self.stated or grown)


class QueueQuotas:
    """The limits by account and handler. They are stored in the ledger, so that a later process starts with them."""

    def __init__(self, records: RecordService) -> None:
        self._records = records
        self._loaded: dict[str, QueueQuota] = {}

    async def get(self, account: str, handler: str) -> QueueQuota:
        """Return the limit for a handler's model, by the digest of its account."""
        key = f"{account}/{handler}"
        if key not in self._loaded:
            try:
                stored = [msgspec.json.decode(record.value) for record in await self._records.get(_COLLECTION, [key])]
            except LedgerUnavailable:
                stored = []
            self._loaded.setdefault(key, QueueQuota(*stored[0]) if stored else QueueQuota())
        if 0 < self._loaded[key].expires_us < time.time_ns() // 1000:
            self._loaded[key] = QueueQuota()
        return self._loaded[key]

    async def refused(self, job: Job, error: ApiError, others: int) -> None:
        """Record that a job was refused while our other jobs had `others` tokens queued."""
        quota = await self.get(job.account, job.handler)
        quota.refused(error, job.input_tokens, others)
        await self._store(job, quota)

    async def accepted(self, job: Job) -> None:
        """Record that a job has run."""
        quota = await self.get(job.account, job.handler)
        quota.accepted()
        if quota.tokens is not None:
            await self._store(job, quota)

    async def _store(self, job: Job, quota: QueueQuota) -> None:
        value = msgspec.json.encode([quota.tokens, quota.stated, quota.expires_us])
        # If the ledger is unavailable, the job goes on. Losing the limit costs only another refusal.
        with suppress(LedgerUnavailable, Unacknowledged):
            await self._records.write(
                [RecordChange(_COLLECTION, f"{job.account}/{job.handler}", value, quota.expires_us)]
            )
