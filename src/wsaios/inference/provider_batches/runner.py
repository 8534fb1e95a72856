"""The runner of the lane of provider batches: one sender for each batch's model, and one task for each open job."""

import asyncio
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from wsaios.engines.invoke.handlers import Handlers
from wsaios.inference.provider_batches.api import CANCELLING
from wsaios.inference.provider_batches.host import FIRST_POLL_S, Failures, Host
from wsaios.inference.provider_batches.job import RunningJob
from wsaios.inference.provider_batches.rows import Line, SentRows
from wsaios.inference.provider_batches.sender import Sender
from wsaios.kernel.errors import LedgerUnavailable, NotRunning, Unacknowledged
from wsaios.kernel.ports.engine import Work
from wsaios.kernel.ports.events import Barrier
from wsaios.kernel.ports.job_actions import AdoptRows
from wsaios.kernel.providers.provider_batch import JOB_ROWS, Job
from wsaios.scheduler.service.posting import post

_LEAST_GRACE_S: Final = 5.0


class ProviderBatchRunner:
    """Implements `JobRunner`."""

    def __init__(self, host: Host, handlers: Handlers) -> None:
        self._host = host
        self._handlers = handlers
        self._senders: dict[tuple[int, str], Sender] = {}
        self._failures: dict[tuple[int, str], Failures] = {}
        self._jobs: dict[str, RunningJob] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._adopting = 0

    def adopt(self) -> None:
        """Tell a new core which attempts are at a provider, and follow their jobs."""
        self._adopting += 1
        self._spawn(self._adopt())

    def submit(self, works: Sequence[Work]) -> None:
        """Accept attempts."""
        for work in works:
            key = (work.attempts[0].batch, work.handler)
            handler = self._handlers.get(work.handler)
            if key not in self._senders and handler is not None:
                failures = self._failures.setdefault(key, Failures(self._host, *key))
                self._senders[key] = Sender(self._host, work.attempts[0], handler, failures, self._follow)
                self._spawn(self._send(key))
            self._senders[key].add(work.attempts)
        self._host.notify()

    def wake(self) -> None:
        """Check whether any job has to be cancelled, or any attempts have to be given back."""
        self._host.notify()

    def waits(self, batch: int) -> bool:
        """Return whether a batch has jobs, and nothing can be sent or collected until the provider has answered."""
        record = self._host.work.batch(batch)
        if record is None or self._adopting:
            return False
        awaited = record.meta.get("awaited_jobs", ())
        jobs = [
            running for running in self._jobs.values() if running.job.batch == batch or running.job.token in awaited
        ]
        senders = [sender for (number, _), sender in self._senders.items() if number == batch]
        if not jobs or not all(worker.waits for worker in (*jobs, *senders)):  # type: ignore[attr-defined]
            return False
        if not senders and self._host.provider_jobs.has_ready_rows(batch):
            return False
        return not self._host.provider_jobs.has_other_activity(batch)

    def problem(self, batch: int) -> str | None:
        """Return the error of the provider's batch API that holds a batch up, if any."""
        of_jobs = [running.problem for running in self._jobs.values() if running.job.batch == batch]
        of_senders = [failures.latest for (number, _), failures in self._failures.items() if number == batch]
        return next(filter(None, of_jobs + of_senders), None)

    async def stop(self, grace_s: float) -> None:
        """Stop following the jobs, after cancelling those whose batches have ended."""
        host = self._host
        host.stopping = True
        host.notify()
        if host.loop.running() and not self._adopting:
            for job in host.jobs():
                is_open = job.id and not job.settled and job.state not in CANCELLING and job.token not in self._jobs
                if is_open and host.work.batch(job.batch) is None:
                    self._spawn(self._cancel(job))
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(max(grace_s, _LEAST_GRACE_S)):
                    while self._tasks:
                        await asyncio.wait(self._tasks)
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            await host.http.close()

    async def _adopt(self) -> None:
        host = self._host
        try:
            while True:
                try:
                    # After this commit, the core has loaded the running tasks.
                    await post(host.loop, Barrier)
                    await self._load_jobs()
                    break
                except NotRunning:
                    raise
                except LedgerUnavailable, Unacknowledged:
                    await host.sleep(FIRST_POLL_S)
            refs = {row.ref for running in self._jobs.values() for row in running.sent.rows}
            await host.act(AdoptRows(refs.union(*(sender.refs for sender in self._senders.values()))))
        except NotRunning:
            pass
        finally:
            self._adopting -= 1

    async def _load_jobs(self) -> None:
        host = self._host
        await host.wait_for_core()
        jobs = host.provider_jobs.open_jobs()
        for token in host.provider_jobs.inherited_tokens() - self._jobs.keys():
            records = await host.records.get(JOB_ROWS, [token])
            job = jobs.get(token)
            if job is not None and token not in self._jobs:
                sent = msgspec.msgpack.decode(records[0].value, type=SentRows) if records else SentRows()
                self._follow(RunningJob(host, job, sent), [])

    async def _send(self, key: tuple[int, str]) -> None:
        try:
            await self._senders[key].run()
        finally:
            del self._senders[key]
            if not self._failures[key].count:
                del self._failures[key]

    async def _cancel(self, job: Job) -> None:
        try:
            await RunningJob(self._host, job, SentRows()).cancel()
        except Exception as error:  # noqa: BLE001  # the next leader tries again
            message = "a provider's batch could not be cancelled; the next scheduler of this ledger tries again"
            self._host.log.warning(message, provider_batch=job.id, reason=str(error))

    def _follow(self, running: RunningJob, lines: list[Line]) -> None:
        token = running.job.token
        self._jobs[token] = running
        self._spawn(running.run(lines)).add_done_callback(lambda _: self._jobs.pop(token, None))

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work, name="wsaios-provider-batch")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task
