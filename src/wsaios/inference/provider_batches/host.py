"""What the senders and the jobs of one leader share: the scheduler, the models and the connections."""

import asyncio
import hashlib
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple, cast

import msgspec

from wsaios.config.sections.models import ANTHROPIC, EndpointConfig
from wsaios.engines.provider.classify import cause_of, is_budget_spent
from wsaios.inference.endpoints.api_key import ApiKey, public_url
from wsaios.inference.endpoints.failover import origin_of
from wsaios.inference.endpoints.providers import PROVIDERS
from wsaios.inference.endpoints.server import Server, server_of
from wsaios.inference.openai.model import OpenAiModel
from wsaios.inference.openai.pdf_parts import is_gemini
from wsaios.inference.openai.servers.adapter import Adapter
from wsaios.inference.provider_batches.anthropic_api import AnthropicBatches
from wsaios.inference.provider_batches.api import BatchApi
from wsaios.inference.provider_batches.gemini_api import KEY_HEADER, GeminiBatches
from wsaios.inference.provider_batches.http import BatchHttp
from wsaios.inference.provider_batches.openai_api import OpenAiBatches
from wsaios.inference.provider_batches.queue_quota import QueueQuotas
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.batches.batch_definition import BatchDefinition, Stop, definition_of, stops_at_spent_budget
from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.errors import ModelUnavailable, NotRunning, Unacknowledged
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.ports.events import ActOnJob
from wsaios.kernel.ports.job_actions import JobAction, StopSending, UpdateJob
from wsaios.kernel.ports.log import Log
from wsaios.kernel.providers.provider_batch import Job
from wsaios.kernel.tasks.task import MODEL
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.posting import post
from wsaios.scheduler.service.storage.records import RecordService
from wsaios.scheduler.service.views.provider_jobs import ProviderJobsView
from wsaios.scheduler.service.views.work import WorkView

FIRST_POLL_S: Final = 1.0
LAST_POLL_S: Final = 60.0
BACKOFF: Final = 1.5
_REBUILD_POLL_S: Final = 0.1
_ACCOUNT_FAILURES: Final = 2


class Account(NamedTuple):
    """A server's batch API under one key. `endpoint` is what may be stored of its settings."""

    api: BatchApi
    digest: str
    endpoint: dict[str, Any] | None
    origin: Origin | None


def adapter_of(model: ServedModel) -> Adapter:
    """Return what prepares the requests to the endpoint that gets the batches of a model with a batch API."""
    backend = cast("OpenAiModel", model.backend)
    return backend.adapters.of(next(endpoint for endpoint in backend.endpoints if endpoint.weight))


class Host:
    """Every method that waits raises `NotRunning` once the leader stops.

    Attributes:
        writer: Encodes results.
    """

    def __init__(
        self, loop: Loop, records: RecordService, models: Mapping[str, ServedModel], writer: JsonWriter, log: Log
    ) -> None:
        self.loop = loop
        self.work = WorkView(loop)
        self.provider_jobs = ProviderJobsView(loop)
        self.records = records
        self.writer = writer
        self.log = log
        self.stopping = False
        self.quotas = QueueQuotas(records)
        self.http = BatchHttp()
        self._models = models
        self._renewed_keys: dict[str, ApiKey] = {}
        self._changed = asyncio.Event()

    def model(self, handler: str) -> ServedModel | None:
        """Return a handler's model, if this process has it and its provider has a batch API."""
        model = self._models.get(handler.removeprefix(MODEL))
        return model if model is not None and model.backend.batch_api else None

    def endpoints(self, handler: str) -> list[EndpointConfig]:
        """Return the endpoints of a handler's model, those that are only for failover last."""
        model = self.model(handler)
        endpoints = [] if model is None else model.backend.endpoints
        return sorted(endpoints, key=lambda endpoint: not endpoint.weight)

    def account(self, handler: str, backend: str, endpoint: EndpointConfig) -> Account:
        """Return an endpoint's batch API. Raises `ModelUnavailable` if its key is missing."""
        model = self.model(handler)
        key_function = None if model is None else model.backend.key_function
        provider = PROVIDERS[backend]
        batches: Callable[[BatchHttp, Server], BatchApi] = AnthropicBatches if backend == ANTHROPIC else OpenAiBatches
        if backend != ANTHROPIC and is_gemini(endpoint.base_url):
            provider = provider._replace(key_header=KEY_HEADER)
            batches = GeminiBatches
        server = server_of(handler.removeprefix(MODEL), endpoint, provider, key_function)
        if server.key.is_renewable:
            # Keep one, which knows whether it has worked, and is renewed once for all jobs.
            source = (handler, server.base_url, endpoint.api_key_header, server.key.account, key_function)
            server = msgspec.structs.replace(server, key=self._renewed_keys.setdefault(repr(source), server.key))
        api = batches(self.http, server)
        digest = hashlib.sha256(msgspec.json.encode([server.base_url, server.key.account], order="sorted"))
        is_public = public_url(endpoint.base_url) == endpoint.base_url.rstrip("/") and "@" not in endpoint.base_url
        # A command is never taken from the ledger, to which others may be able to write.
        stored = msgspec.to_builtins(endpoint) if is_public and not endpoint.api_key_command else None
        return Account(api, digest.hexdigest()[:8], stored, origin_of(endpoint, self.endpoints(handler)))

    def account_of(self, job: Job) -> Account:
        """Return the account that has a job or, if the settings have changed, the likeliest one."""
        settings = job.endpoint and job.endpoint | {"api_key_command": None}
        stored = [msgspec.convert(settings, EndpointConfig)] if settings else []
        accounts = []
        problem = ModelUnavailable(job.handler.removeprefix(MODEL), "this process does not have its settings")
        for endpoint in (*stored, *self.endpoints(job.handler)):
            try:
                accounts.append(self.account(job.handler, job.backend, endpoint))
            except ModelUnavailable as error:
                problem = error
        if not accounts:
            raise problem
        return next((account for account in accounts if account.digest == job.account), accounts[0])

    def jobs(self) -> list[Job]:
        """Return the open jobs."""
        return list(self.provider_jobs.open_jobs().values())

    def queued_tokens(self, account: str, handler: str) -> int:
        """Return the input tokens of our jobs that count against a model's queue quota."""
        own = (job for job in self.jobs() if (job.account, job.handler) == (account, handler))
        return sum(job.input_tokens for job in own if not job.settled)

    def definition(self, number: int) -> BatchDefinition:
        """Return the definition of an unfinished batch, and otherwise the default one."""
        batch = self.work.batch(number)
        return definition_of({} if batch is None else batch.meta)

    def cause_for(self, number: int, handler: str, error: Exception) -> Cause:
        """Return the cause of an error as a batch treats it."""
        batch = self.work.batch(number)
        if batch is not None and is_budget_spent(error) and stops_at_spent_budget(batch, handler):
            return Cause.ACCOUNT
        return cause_of(error)

    async def wait_for_core(self) -> None:
        """Wait while the core is being rebuilt."""
        while not self.work.has_core():
            await self.sleep(_REBUILD_POLL_S)

    async def act(self, action: JobAction) -> Any:
        """Return the core's reply to an action, repeating it if its commit has failed."""
        while True:
            try:
                return await post(self.loop, lambda token: ActOnJob(token, action))
            except Unacknowledged:
                await self.sleep(_REBUILD_POLL_S)
                await self.wait_for_core()
                jobs = self.provider_jobs.open_jobs()
                if not isinstance(action, UpdateJob) or action.close:
                    continue
                if action.reports and jobs.get(action.job.token) == action.job:
                    return None

    def notify(self) -> None:
        """Make all who sleep check their conditions."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def sleep(self, seconds: float, until: Callable[[], object] = lambda: False) -> None:
        """Wait for so long, or until a condition holds. It is checked first, and after each `notify`."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not until():
                    if self.stopping or not self.loop.running():
                        raise NotRunning
                    await self._changed.wait()


class Failures:
    """Consecutive failures of requests about one batch's rows. They stop the batch as those of direct calls do."""

    def __init__(self, host: Host, batch: int, handler: str) -> None:
        self._host = host
        self._batch = batch
        self._handler = handler
        self._since_s = 0.0
        self._latest = ""
        self.count = 0

    @property
    def latest(self) -> str:
        """The error of the last request, if that has failed."""
        return self._latest if self.count else ""

    async def add(self, error: Exception, *, sending: bool, hint: str = "") -> float:
        """Record a failure, and return how long to wait. Rows that are at the provider never fail because of it.

        A `hint` says how to go on after a job's batch was not found.
        """
        host = self._host
        cause = host.cause_for(self._batch, self._handler, error)
        if not self.count:
            self._since_s = time.monotonic()
            name = encode(self._batch, "batch")
            host.log.warning("a request to the provider's batch API failed", batch=name, reason=str(error))
        self.count += 1
        self._latest = str(error)
        definition = host.definition(self._batch)
        stop = None
        if cause in {Cause.ACCOUNT, Cause.REQUEST} or (not isinstance(error, OSError) and cause == Cause.NONE):
            reason = "account" if cause == Cause.ACCOUNT else "provider_batch"
            if hint:
                reason = "not_found"
            stop = Stop(reason, f"{error}{hint}") if self.count >= _ACCOUNT_FAILURES else None
        elif cause != Cause.RATE_LIMIT and time.monotonic() - self._since_s >= definition.outage_timeout_s:
            stop = Stop("outage", str(error)) if sending or definition.on_stop == "pause" else None
        if stop is not None:
            self._since_s = time.monotonic()
            await host.act(StopSending(self._batch, self._handler, stop, cannot_collect=not sending))
        return float(min(LAST_POLL_S, FIRST_POLL_S * BACKOFF ** min(self.count - 1, 20)))
