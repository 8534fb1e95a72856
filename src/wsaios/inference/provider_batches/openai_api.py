"""The batch API of OpenAI, and its dialects at Azure, Qwen and GLM."""

import asyncio
import re
import secrets
from collections.abc import Container, Sequence
from http import HTTPStatus
from typing import IO, Any, Final, NamedTuple
from urllib.parse import quote

import msgspec
from msgspec.structs import replace

from wsaios.inference.endpoints.server import AZURE_URL, DEPLOYMENT, Server
from wsaios.inference.openai.errors import ApiError
from wsaios.inference.openai.response_body import NOT_SUCCESSFUL
from wsaios.inference.provider_batches.api import CLOCK_SKEW_S, Limits, Search, Status, enclosed, error_of
from wsaios.inference.provider_batches.http import BatchHttp
from wsaios.kernel.providers.provider_batch import Job

_MEGABYTE: Final = 1_000_000
_TOKEN_KEY: Final = "wsaios_token"  # noqa: S105  # the name of a field
_ENDED: Final = frozenset({"completed", "failed", "expired", "cancelled", "canceled"})
_NOT_RUN: Final = frozenset({"batch_expired", "batch_cancelled", "batch_canceled"})
_FILE_CHECKS: Final = 300
_UNKNOWN_FILE: Final = re.compile(r"cannot find file|no such file", re.IGNORECASE)
FILE_WAITS_S: Final = (1.0, 2.0, 4.0, 8.0, 16.0)
"""The waits for a file that has just been uploaded to become known to the batch API."""


class Dialect(NamedTuple):
    """How a provider differs. `url` recognizes its base URL, and `prefix` precedes the paths of its requests."""

    url: str
    limits: Limits
    prefix: str = "/v1"
    fields: dict[str, Any] = {"completion_window": "24h"}  # noqa: RUF012  # never changed


DIALECTS: Final = (
    Dialect(AZURE_URL, Limits(100_000, 200 * _MEGABYTE), ""),
    Dialect(r"\.aliyuncs\.com[:/]|/compatible-mode/", Limits(50_000, 500 * _MEGABYTE)),
    Dialect(r"/paas/v4\b", Limits(50_000, 100 * _MEGABYTE), "/v4", {"auto_delete_input_file": False}),
    Dialect("", Limits(50_000, 200 * _MEGABYTE)),
)


class OpenAiBatches:
    """Implements `BatchApi`. A batch is recognized by the token in its metadata, or by its input file."""

    only_chat = False

    def __init__(self, http: BatchHttp, server: Server) -> None:
        self._http = http
        self._dialect = next(dialect for dialect in DIALECTS if re.search(dialect.url, server.base_url))
        self._model = server.model
        # Azure has files and batches beside its deployments.
        self.server = replace(server, base_url=DEPLOYMENT.sub("/openai", server.base_url))
        self.limits = self._dialect.limits
        if deployment := DEPLOYMENT.search(server.base_url):
            self._model = deployment[0].rpartition("/")[2]

    def request(self, path: str, body: dict[str, Any]) -> dict[str, Any]:
        """Return a line of the input file, without its id."""
        return {"method": "POST", "url": self._dialect.prefix + path, "body": {"model": self._model, **body}}

    async def upload(self, job: Job, lines: Sequence[bytes]) -> tuple[str, ...]:
        """Upload the input file, and wait until it can be used."""
        boundary = secrets.token_hex(16)
        part = f"--{boundary}\r\nContent-Disposition: form-data; name="
        head = f'{part}"purpose"\r\n\r\nbatch\r\n{part}"file"; filename="{_file_name(job)}"\r\n'
        head += "Content-Type: application/jsonl\r\n\r\n"
        data = enclosed(head.encode(), lines, b"\n", f"\n\r\n--{boundary}--\r\n".encode())
        file = await self._http.send(self.server, "/files", data, f"multipart/form-data; boundary={boundary}")
        for _ in range(_FILE_CHECKS):
            if file.get("status") not in {"pending", "running"}:
                break
            await asyncio.sleep(1)
            file = await self._http.get(self.server, _path("files", file["id"]))
        return (str(file["id"]),)

    async def create(self, job: Job, path: str, lines: Sequence[bytes]) -> Status:  # noqa: ARG002  # in the file
        """Create the batch. The request is repeated only if it was refused because the file is not known yet."""
        body = {"input_file_id": job.files[0], "endpoint": self._dialect.prefix + path, **self._dialect.fields}
        body["metadata"] = {_TOKEN_KEY: job.token}
        data = msgspec.json.encode(body)
        for wait_s in FILE_WAITS_S:
            try:
                return self._status(await self._http.send(self.server, "/batches", data))
            except ApiError as error:
                is_refused = error.status_code in {HTTPStatus.BAD_REQUEST, HTTPStatus.NOT_FOUND}
                if not (is_refused and _UNKNOWN_FILE.search(str(error.body))):
                    raise
            await asyncio.sleep(wait_s)
        return self._status(await self._http.send(self.server, "/batches", data))

    async def find(self, job: Job, others: Container[str]) -> Search:  # noqa: ARG002  # the token decides
        """Page through the batches, newest first, back to the time of the job."""
        after: dict[str, str] = {}
        while True:
            page = await self._http.get(self.server, "/batches", limit="100", **after)
            batches = page["data"] or []
            for batch in batches:
                token = (batch.get("metadata") or {}).get(_TOKEN_KEY)
                if token == job.token or batch.get("input_file_id") in job.files:
                    return Search(self._status(batch))
            times = [batch.get("created_at") or 0 for batch in batches]
            # Only a page that is sorted shows that all later ones are older.
            is_past = times and times[0] > times[-1] > 0 and times[-1] < job.creating_us / 1e6 - CLOCK_SKEW_S
            if is_past or not (batches and page.get("has_more")):
                return Search()
            after = {"after": str(batches[-1]["id"])}

    async def status(self, batch: str) -> Status:
        """Return the state of a batch."""
        return self._status(await self._http.get(self.server, _path("batches", batch)))

    async def cancel(self, batch: str) -> Status:
        """Request a cancellation."""
        return self._status(await self._http.send(self.server, _path("batches", batch) + "/cancel", b""))

    async def download(self, status: Status, file: IO[bytes]) -> None:
        """Write the output file and the error file."""
        for file_id in status.files:
            await self._http.download(self.server, _path("files", file_id) + "/content", file)

    def succeeded(self, line: dict[str, Any]) -> bool:
        """Return whether a result line has an answer."""
        return (line.get("response") or {}).get("status_code") == HTTPStatus.OK

    def response(self, line: dict[str, Any]) -> dict[str, Any] | None:
        """Return a line's response, or None if its row has not run."""
        return response_in(self.server, line)

    async def delete(self, job: Job) -> None:
        """Delete the job's files. An input whose upload was not confirmed is found by its name."""
        files = list(job.files)
        if not files:
            listed = (await self._http.get(self.server, "/files", purpose="batch"))["data"] or []
            files = [file["id"] for file in listed if file.get("filename") == _file_name(job)]
        for file_id in files:
            await self._http.delete(self.server, _path("files", file_id))

    def _status(self, batch: dict[str, Any]) -> Status:
        state = str(batch["status"])
        counts = batch.get("request_counts") or {}
        errors = (batch.get("errors") or {}).get("data") or [] if state == "failed" else []
        done = counts.get("completed")
        has_answers = state == "completed" and not batch.get("error_file_id") if done is None else bool(done)
        return Status(
            str(batch["id"]),
            state,
            ended=state in _ENDED,
            whole=state == "completed",
            done=int(done or 0),
            files=tuple(str(batch[name]) for name in ("output_file_id", "error_file_id") if batch.get(name)),
            errors=tuple(
                (error["line"] - 1 if type(error.get("line")) is int else None, error_of(self.server, 400, error))
                for error in errors or [{"message": "the batch has failed"}] * (state == "failed")
            ),
            lacks_output=state in _ENDED and has_answers and not batch.get("output_file_id"),
        )


def response_in(server: Server, line: dict[str, Any]) -> dict[str, Any] | None:
    """Return the response in a result line of OpenAI's form, or None if its row has not run. Raises its `ApiError`."""
    response = line.get("response") or {}
    body = response.get("body")
    status = response.get("status_code") or 0
    error = line.get("error") or (body.get("error") if isinstance(body, dict) else None)
    if isinstance(error, dict) and error.get("code") in _NOT_RUN:
        return None
    if response.get("status_code") == 0 and not (error or body):
        # No model has run. This uses up an attempt, so that the row cannot be sent for ever.
        raise error_of(server, 500, {"message": "the provider's batch has status 0 and no answer for this row"})
    if error or status >= NOT_SUCCESSFUL or not isinstance(body, dict):
        raise error_of(server, status if status >= NOT_SUCCESSFUL else 500, error or body)
    return body


def _file_name(job: Job) -> str:
    return f"wsaios-{job.token}.jsonl"


def _path(collection: str, name: object) -> str:
    return f"/{collection}/{quote(str(name), safe='')}"
