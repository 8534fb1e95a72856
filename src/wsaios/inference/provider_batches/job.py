"""Take one job from its creation to the deletion of its files. Each step is committed, so any leader can go on.

If the response to a job's creation is lost, its rows are sent again only if the job doesn't appear in the provider's
list within five minutes. At Anthropic, such a job can't be identified or cancelled until it ends. The rows that an
expired job omits go into a new one.
"""

import asyncio
import time
from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from wsaios.engines.invoke.outcomes import raised
from wsaios.engines.provider.classify import cause_of
from wsaios.inference.openai.errors import ApiError, ConnectionFailed
from wsaios.inference.provider_batches.api import CANCELLING, BatchApi, Status, line_of
from wsaios.inference.provider_batches.host import BACKOFF, FIRST_POLL_S, LAST_POLL_S, Failures, Host
from wsaios.inference.provider_batches.online_check import online_refusal
from wsaios.inference.provider_batches.queue_quota import is_too_large
from wsaios.inference.provider_batches.results import JobResults
from wsaios.inference.provider_batches.rows import Line, SentRows, attempt_of, sent_rows
from wsaios.inference.serving.meter import safe_name
from wsaios.kernel.errors import ModelUnavailable, NotRunning
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Cause, Report, Returned
from wsaios.kernel.ports.job_actions import UpdateJob
from wsaios.kernel.providers.provider_batch import JOB_ROWS, PREPARING, UNCONFIRMED, Job
from wsaios.kernel.storage.record import RecordChange

LISTING_DELAY_S: Final = 300.0
"""How long a batch must stay missing from the provider's list, or its output from the batch, to be taken not to exist.

No provider states a bound. The rows are then sent again, so a wait that is too short pays for them twice.
"""
_RECENT_US: Final = 3_600_000_000
_LIFETIME_US: Final = 48 * 3_600_000_000
"""After this time a batch is taken to have ended, so that a cancellation would save nothing."""
_PASSING: Final = frozenset({Cause.OUTAGE, Cause.OVERLOAD, Cause.RATE_LIMIT})
_CANCELLING_POLL_S: Final = 10.0
_DELETE_TRIES: Final = 5
_NOT_CREATED: Final = frozenset({*range(400, 500), HTTPStatus.NOT_IMPLEMENTED}) - {HTTPStatus.REQUEST_TIMEOUT, 499}
_NOT_SENT_AGAIN: Final = (
    "; its rows are not sent again, since they may have been paid for: use the key and the server that created it. "
    "Or keep the finished rows and pay for the others: run `wsaios batch cancel {batch}`, then retry the cancelled rows"
)


class OtherAccount(Exception):
    """A job's batch cannot be looked for, because the key or the server has changed."""


class RunningJob:
    """One job. Its creation is requested at most once.

    Attributes:
        waits: Whether the provider has been asked about it, and it has nothing to do but to ask again.
        creation: Completes once it is known whether the batch exists, with the error if its creation has failed.
    """

    def __init__(self, host: Host, job: Job, sent: SentRows) -> None:
        self._host = host
        self._failures = Failures(host, job.batch, job.handler)
        self._is_cancelling = False
        self._online_refusal = ""
        self._error: Exception | None = None
        self.job = job
        self.sent = sent
        self.waits = False
        self.creation: asyncio.Future[Exception | None] = asyncio.get_running_loop().create_future()

    @classmethod
    def of_lines(cls, host: Host, job: Job, lines: Sequence[Line]) -> RunningJob:
        """Return a job that has just been stored, for `run` with the same lines."""
        return cls(host, job, sent_rows(lines))

    async def run(self, lines: list[Line]) -> None:
        """Go on from the stored state until the job is closed or the leader stops. Empties `lines` to free them."""
        host = self._host
        try:
            while host.model(self.job.handler) is None and not self._is_abandoned():
                await host.sleep(FIRST_POLL_S, self._is_abandoned)
            while True:
                try:
                    await self._advance(lines)
                    return
                except NotRunning:
                    raise
                except Exception as error:  # noqa: BLE001  # whatever it is, the job must not be forgotten
                    if self._is_abandoned() and self._is_hopeless(error):
                        if self.job.state != PREPARING and self.job.settled < self.job.rows:
                            self._warn("gave up on a provider's batch, which may still be billed", reason=str(error))
                        await self._close()
                        return
                    self._confirm()
                    hint = _NOT_SENT_AGAIN.format(batch=encode(self.job.batch, "batch")) if _is_gone(error) else ""
                    await self._rest(await self._failures.add(error, sending=False, hint=hint), busy=bool(hint))
        except NotRunning:
            pass
        finally:
            self._confirm()

    @property
    def problem(self) -> str:
        """The error that holds the job up: that of its last request, or that of a creation which is unconfirmed."""
        is_in_doubt = self.job.state == UNCONFIRMED and self._error is not None
        return self._failures.latest or (str(self._error) if is_in_doubt else "")

    async def cancel(self) -> None:
        """Request the cancellation of a job that this process does not follow."""
        await self._save(await self._host.account_of(self.job).api.cancel(self.job.id))

    async def _advance(self, lines: list[Line]) -> None:
        account = self._host.account_of(self.job)
        api = account.api
        status = None
        if lines:
            status = await self._create(api, lines)
        if self.job.settled < self.job.rows:
            if self.job.state == UNCONFIRMED:
                status = await self._find(api, same_account=account.digest == self.job.account)
            if self.job.id:
                self._confirm()
                status = await self._poll(api, status)
                await JobResults(self._host, api, self.job, self.sent, status).commit(self._commit)
            else:
                self._confirm()
                await self._commit(self.job.rows, self._unsent())
        await self._delete(api)
        await self._close()

    def _unsent(self) -> list[Report]:
        """Return the reports for a batch that does not exist. A row that is too large by itself can never be sent."""
        if self.job.rows == 1 and isinstance(self._error, ApiError) and is_too_large(self._error):
            return [*raised([attempt_of(self.sent.rows[0].ref)], self._error)]
        return [Returned(*row.ref) for row in self.sent.rows]

    async def _create(self, api: BatchApi, lines: list[Line]) -> Status | None:
        """Request the creation. Afterwards the job has an id, is unconfirmed, or certainly does not exist."""
        job = self.job
        path = lines[0].path
        # Each line is freed as soon as it has been copied.
        encoded = [line_of(job.token, row, lines.pop().request) for row in reversed(range(len(lines)))][::-1]
        try:
            files = await api.upload(job, encoded)
        except Exception as error:  # noqa: BLE001  # the sender decides what follows
            self._error = error
            return None
        if self._has_to_cancel():
            await self._update(files=files)
            return None
        record = RecordChange(JOB_ROWS, job.token, msgspec.msgpack.encode(self.sent))
        await self._update(records=[record], files=files, state=UNCONFIRMED, creating_us=time.time_ns() // 1000)
        try:
            status = await api.create(self.job, path, encoded)
        except Exception as error:  # noqa: BLE001  # the sender decides what follows
            self._error = error
            if (
                isinstance(error, ConnectionFailed | ModelUnavailable)
                or getattr(error, "status_code", 0) in _NOT_CREATED
            ):
                await self._update(state=PREPARING)
            return None
        await self._save(status)
        return status

    async def _find(self, api: BatchApi, *, same_account: bool) -> Status | None:
        """Look for the batch until it is found, or certainly does not exist."""
        is_recent = time.time_ns() // 1000 - self.job.creating_us < _RECENT_US
        certain_s = time.monotonic() + LISTING_DELAY_S * is_recent
        wait_s = FIRST_POLL_S
        told = False
        is_first = True
        while True:
            is_late = time.monotonic() >= certain_s
            search = await api.find(self.job, {job.id for job in self._host.jobs()})
            self._failures.count = 0
            if search.status is not None:
                self._error = None
                await self._save(search.status)
                return search.status
            if not search.undecided and not same_account:
                raise OtherAccount("a provider's batch may have been created with another key or on another server")
            if not search.undecided and is_late:
                return None
            if search.undecided:
                self._error = None
                self._confirm()
            elif is_first:
                minutes = f"{LISTING_DELAY_S / 60:g} minutes"
                reason = str(self._error or "the scheduler stopped while it was creating one")
                message = f"the provider may have created a batch; looking for it for {minutes} before sending again"
                self._warn(message, reason=reason)
            is_first = False
            if search.undecided and not told:
                told = True
                self._warn("a batch at the provider is probably ours; waiting for it to end, which shows whose it is")
            await self._rest(wait_s if search.undecided else min(wait_s, LISTING_DELAY_S), busy=not search.undecided)
            wait_s = min(LAST_POLL_S, wait_s * BACKOFF)

    async def _poll(self, api: BatchApi, status: Status | None) -> Status:
        """Return the status once the batch has ended, cancelling it if it is no longer wanted."""
        wait_s = FIRST_POLL_S
        polls_while_cancelling = 0
        output_due_s = None
        while True:
            status = status or await api.status(self.job.id)
            # A download that fails is repeated from here, and its failures have to add up.
            if not status.ended or safe_name(status.state) != self.job.state:
                self._failures.count = 0

            if not status.ended and self._has_to_cancel() and await self._may_cancel():
                if self._is_cancelling:
                    polls_while_cancelling += 1
                else:
                    self._is_cancelling = True
                    wait_s = FIRST_POLL_S
                status = await self._request_cancellation(api, status, warn=polls_while_cancelling == 1)
            await self._save(status)

            if status.lacks_output and output_due_s is None:
                output_due_s = self._start_wait_for_output()
            awaits_output = status.lacks_output and time.monotonic() < (output_due_s or 0)
            if status.ended and not awaits_output:
                return status

            await self._rest(wait_s, busy=status.ended, cancels=not (self._is_cancelling or status.ended))
            status = None
            longest_wait_s = _CANCELLING_POLL_S if self._is_cancelling else LAST_POLL_S
            wait_s = min(longest_wait_s, wait_s * BACKOFF)

    async def _request_cancellation(self, api: BatchApi, status: Status, *, warn: bool) -> Status:
        """Ask the provider to cancel the batch, unless it already is doing so. Return the newest status."""
        if warn and not self._is_abandoned():
            self._warn("waiting for the provider to confirm a cancellation, so that no row is paid for twice")
        if status.state not in CANCELLING:
            # The request is refused if the batch has ended meanwhile. Otherwise the next poll repeats it.
            with suppress(ApiError):
                return await api.cancel(self.job.id)
        return status

    def _start_wait_for_output(self) -> float:
        """Warn of a missing output file, and return the monotonic time until which it may still appear."""
        self._warn("a provider's batch has ended without its output file; waiting for that before sending again")
        return time.monotonic() + LISTING_DELAY_S

    async def _delete(self, api: BatchApi) -> None:
        for tries in range(1, _DELETE_TRIES + 1):
            try:
                await api.delete(self.job)
            except (ApiError, OSError) as error:
                is_final = tries == _DELETE_TRIES or getattr(error, "status_code", 0) in _NOT_CREATED - {429}
                if is_final and (self.job.id or self.job.files):
                    self._warn("the files of a provider's batch could not be deleted", reason=str(error))
                if is_final:
                    return
                await self._host.sleep(FIRST_POLL_S * tries)
            else:
                return

    async def _rest(self, seconds: float, *, busy: bool = False, cancels: bool = False) -> None:
        """Wait. With `cancels`, the wait ends as soon as the batch has to be cancelled."""
        self.waits = not busy
        is_due = self._is_abandoned if self._online_refusal else self._has_to_cancel
        try:
            await self._host.sleep(seconds, lambda: cancels and is_due())
        finally:
            self.waits = False

    def _is_abandoned(self) -> bool:
        """Return whether no task waits for the job any more."""
        return self._host.provider_jobs.are_abandoned(row.ref for row in self.sent.rows)

    def _is_hopeless(self, error: Exception) -> bool:
        """Return whether to forget an abandoned job. During an outage its batch may go on, so it is tried again."""
        may_run = time.time_ns() // 1000 - self.job.creating_us < _LIFETIME_US
        if may_run and cause_of(error) in _PASSING:
            return False
        return self._failures.count >= _DELETE_TRIES or _is_gone(error)

    def _has_to_cancel(self) -> bool:
        return self._is_abandoned() or self._host.provider_jobs.is_late(self.job.batch)

    async def _may_cancel(self) -> bool:
        """Return whether the job's rows are no longer wanted, or can be sent directly after a cancellation."""
        if self._is_cancelling or self._is_abandoned() or self.job.state in CANCELLING:
            return True
        refusal = await online_refusal(self._host, self.job.handler, always_ask=True)
        if refusal and not self._online_refusal:
            self._warn("the rows stay with the provider past the time limit, as direct calls fail", reason=refusal)
        self._online_refusal = refusal
        return not refusal

    def _confirm(self) -> None:
        if not self.creation.done():
            self.creation.set_result(self._error)

    async def _save(self, status: Status) -> None:
        files = tuple(dict.fromkeys((*self.job.files, *status.files)))
        changes: dict[str, Any] = {
            "id": status.id,
            "state": safe_name(status.state),
            "done": status.done,
            "files": files,
        }
        if replace(self.job, **changes) != self.job:
            await self._update(**changes)

    async def _commit(self, settled: int, reports: list[Report]) -> None:
        await self._update(reports=reports, settled=settled)
        self._host.notify()

    async def _update(self, reports: Sequence[Report] = (), records: Sequence[RecordChange] = (), **new: Any) -> None:
        job = replace(self.job, **new)
        await self._host.act(UpdateJob(job, [*reports], [*records]))
        self.job = job

    async def _close(self) -> None:
        # This affects only rows that still wait for the job, because the database has lost their results.
        returned: list[Report] = [Returned(*row.ref) for row in self.sent.rows]
        await self._host.act(UpdateJob(self.job, returned, close=True))
        self._host.notify()

    def _warn(self, message: str, **fields: str) -> None:
        own = {"provider_batch": self.job.id} if self.job.id else {}
        self._host.log.warning(message, batch=encode(self.job.batch, "batch"), **own, **fields)


def _is_gone(error: Exception) -> bool:
    return isinstance(error, OtherAccount) or getattr(error, "status_code", 0) == HTTPStatus.NOT_FOUND
