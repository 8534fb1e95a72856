"""Anthropic's Message Batches API."""

import tempfile
import time
from collections.abc import AsyncIterator, Container, Sequence
from datetime import datetime
from typing import IO, Any, Final
from urllib.parse import quote

from wsaios.inference.anthropic.prompt_cache import PromptCache
from wsaios.inference.anthropic.requests import translate
from wsaios.inference.anthropic.responses import chat_response
from wsaios.inference.endpoints.server import Server
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.provider_batches.api import CLOCK_SKEW_S, Limits, Search, Status, enclosed, error_of, row_of
from wsaios.inference.provider_batches.http import BatchHttp
from wsaios.kernel.codec.foreign_json import decode_foreign
from wsaios.kernel.providers.provider_batch import Job

LIMITS: Final = Limits(100_000, 256_000_000)
_BATCHES: Final = "/messages/batches"
_CREATION_S: Final = 3600.0
"""How long after it was begun a request can still create a batch."""
_STATUS_BY_TYPE: Final = {
    "invalid_request_error": 400,
    "authentication_error": 401,
    "billing_error": 402,
    "permission_error": 403,
    "not_found_error": 404,
    "request_too_large": 413,
    "rate_limit_error": 429,
    "overloaded_error": 529,
}


class AnthropicBatches:
    """Implements `BatchApi`. A batch has no metadata, so only the ids in its results prove whose it is."""

    only_chat = True

    def __init__(self, http: BatchHttp, server: Server) -> None:
        self._http = http
        self._prompt_cache = PromptCache()
        self._foreign: set[tuple[str, str]] = set()
        self.server = server
        self.limits = LIMITS

    def request(self, path: str, body: dict[str, Any]) -> dict[str, Any]:
        """Return an item of ``requests``, without its id."""
        if path != "/chat/completions":
            raise InvalidRequest(f"a model of the anthropic backend answers chat requests, but not /v1{path}")
        params, demands, conversation, _ = translate(body, self.server.model)
        # The results are read without their requests, so nothing could check them.
        if demands.tool_instruction or demands.over_limit:
            what = "this 'tool_choice'" if demands.tool_instruction else "all these 'strict' tools"
            raise InvalidRequest(f"{self.server.model} cannot enforce {what} in a provider's batch; call it directly")
        self._prompt_cache.mark(params, may_divide=not conversation)
        return {"params": {"model": self.server.model, **params}}

    async def upload(self, job: Job, lines: Sequence[bytes]) -> tuple[str, ...]:  # noqa: ARG002
        """Do nothing: the requests are part of the creation."""
        return ()

    async def create(self, job: Job, path: str, lines: Sequence[bytes]) -> Status:  # noqa: ARG002
        """Create the batch."""
        return _status(await self._http.send(self.server, _BATCHES, enclosed(b'{"requests":[', lines, b",", b"]}")))

    async def find(self, job: Job, others: Container[str]) -> Search:
        """Pick the batches of the job's time and size, and check the ids of those that have ended.

        One that is still running may be someone else's, so it is neither adopted nor cancelled.
        """
        undecided = False
        async for batch in self._created_near(job.creating_us / 1e6):
            status = _status(batch)
            is_other = status.id in others or (job.token, status.id) in self._foreign
            if is_other or sum(batch["request_counts"].values()) != job.rows:
                continue
            if not status.ended:
                undecided = True
            elif await self._belongs_to(job, status):
                return Search(status)
            else:
                self._foreign.add((job.token, status.id))
        return Search(undecided=undecided)

    async def status(self, batch: str) -> Status:
        """Return the state of a batch."""
        return _status(await self._http.get(self.server, _path(batch)))

    async def cancel(self, batch: str) -> Status:
        """Request a cancellation."""
        return _status(await self._http.send(self.server, _path(batch) + "/cancel", b""))

    async def download(self, status: Status, file: IO[bytes]) -> None:
        """Write the results. Their path is our own, so that the key goes to no other host than the model's."""
        await self._http.download(self.server, _path(status.id) + "/results", file)

    def succeeded(self, line: dict[str, Any]) -> bool:
        """Return whether a result line has an answer."""
        return (line.get("result") or {}).get("type") == "succeeded"

    def response(self, line: dict[str, Any]) -> dict[str, Any] | None:
        """Return a line's message as a chat response, or None if its row was cancelled or has expired."""
        result = line.get("result") or {}
        if self.succeeded(line):
            return chat_response(result["message"], int(time.time()))
        if result.get("type") in {"canceled", "expired"}:
            return None
        error = result.get("error") or {}
        error = error.get("error") or error
        raise error_of(self.server, _STATUS_BY_TYPE.get(str(error.get("type")), 500), error)

    async def delete(self, job: Job) -> None:
        """Delete the batch, which holds its requests and its results."""
        if job.id:
            await self._http.delete(self.server, _path(job.id))

    async def _created_near(self, at_s: float) -> AsyncIterator[dict[str, Any]]:
        after: dict[str, str] = {}
        while True:
            page = await self._http.get(self.server, _BATCHES, limit="100", **after)
            for batch in page["data"]:
                created_s = datetime.fromisoformat(batch["created_at"]).timestamp()
                if created_s < at_s - CLOCK_SKEW_S:
                    return
                if created_s < at_s + _CREATION_S + CLOCK_SKEW_S:
                    yield batch
            if not (page["data"] and page.get("has_more")):
                return
            after = {"after_id": str(page["data"][-1]["id"])}

    async def _belongs_to(self, job: Job, status: Status) -> bool:
        with tempfile.TemporaryFile() as file:
            await self.download(status, file)
            file.seek(0)
            first = next((line for line in file if line.strip()), b"{}")
        return row_of(job.token, decode_foreign(first).get("custom_id")) is not None


def _status(batch: dict[str, Any]) -> Status:
    state = str(batch["processing_status"])
    counts = batch.get("request_counts") or {}
    whole = state == "ended" and not (counts.get("canceled") or counts.get("expired"))
    return Status(str(batch["id"]), state, ended=state == "ended", whole=whole, done=int(counts.get("succeeded") or 0))


def _path(batch: str) -> str:
    return f"{_BATCHES}/{quote(batch, safe='')}"
