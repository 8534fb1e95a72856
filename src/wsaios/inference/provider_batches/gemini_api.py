"""Gemini's batch API. Its lines have OpenAI's form, but its files and jobs are only in Gemini's own API."""

import re
from collections.abc import AsyncIterator, Container, Sequence
from http import HTTPStatus
from typing import IO, Any, Final
from urllib.parse import parse_qsl, quote, urlsplit

import msgspec
from msgspec.structs import replace

from wsaios.inference.endpoints.server import Server
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.openai.errors import ApiError
from wsaios.inference.openai.pdf_parts import with_pdfs_as_images
from wsaios.inference.provider_batches.api import Limits, Search, Status, error_of
from wsaios.inference.provider_batches.http import BatchHttp
from wsaios.inference.provider_batches.openai_api import response_in
from wsaios.kernel.providers.provider_batch import Job

KEY_HEADER: Final = "x-goog-api-key"
LIMITS: Final = Limits(100_000, 500_000_000)
"""Gemini takes 2 GB and any number of rows, but a file is held in memory while it is sent."""
_ENDED: Final = frozenset({"succeeded", "failed", "cancelled", "expired"})
_CANCELLED: Final = 1
_STATUS_BY_CODE: Final = {3: 400, 4: 504, 5: 404, 7: 403, 8: 429, 9: 400, 11: 400, 14: 503, 16: 401}
"""The HTTP status for each code of ``google.rpc.Code``. Any other is a server error."""
_CAPITAL: Final = re.compile(r"(?<=[a-z])[A-Z]")


class GeminiBatches:
    """Implements `BatchApi`. A job and its input file are recognized by the token in their display names.

    `server` has the base URL of the OpenAI-compatible API, and the key in `KEY_HEADER`.
    """

    only_chat = True

    def __init__(self, http: BatchHttp, server: Server) -> None:
        base, mark, query = server.base_url.partition("?")
        root, version, _ = base.rstrip("/").rsplit("/", 2)
        self._http = http
        self._root = replace(server, base_url=root + mark + query)
        self._version = version
        self._cancelled: set[str] = set()
        self._model = server.model.removeprefix("models/")
        self.server = replace(server, base_url=f"{root}/{version}{mark}{query}")
        self.limits = LIMITS

    def request(self, path: str, body: dict[str, Any]) -> dict[str, Any]:
        """Return a line of the input file, without its id."""
        if path != "/chat/completions":
            raise InvalidRequest(f"only chat requests are sent in Gemini's batches; send those to /v1{path} directly")
        return {"method": "POST", "url": f"/v1{path}", "body": {**with_pdfs_as_images(body), "model": self._model}}

    async def upload(self, job: Job, lines: Sequence[bytes]) -> tuple[str, ...]:
        """Upload the input file, in the two requests of Google's resumable protocol."""
        data = b"\n".join([*lines, b""])
        start = msgspec.json.encode({"file": {"displayName": _display_name(job)}})
        headers = {
            "x-goog-upload-protocol": "resumable",
            "x-goog-upload-command": "start",
            "x-goog-upload-header-content-length": str(len(data)),
            "x-goog-upload-header-content-type": "application/jsonl",
        }
        begun = await self._http.post_for_headers(self._root, f"/upload/{self._version}/files", start, headers)
        # Only the path is taken from the answer, so that the key goes to no other host than the model's.
        url = urlsplit(begun["x-goog-upload-url"])
        path = url.path.removeprefix(urlsplit(self._root.base_url).path)
        headers = {"x-goog-upload-command": "upload, finalize", "x-goog-upload-offset": "0"}
        query = dict(parse_qsl(url.query))
        stored = await self._http.send(self._root, path, data, "application/jsonl", headers=headers, query=query)
        return (str(stored["file"]["name"]),)

    async def create(self, job: Job, path: str, lines: Sequence[bytes]) -> Status:  # noqa: ARG002  # in the file
        """Create the job."""
        body = {"batch": {"displayName": _display_name(job), "inputConfig": {"fileName": job.files[0]}}}
        target = f"/models/{quote(self._model, safe='')}:batchGenerateContent"
        return self._status(await self._http.send(self.server, target, msgspec.json.encode(body)))

    async def find(self, job: Job, others: Container[str]) -> Search:  # noqa: ARG002  # the token decides
        """Page through all jobs, since their order is not documented."""
        async for operation in self._listed("/batches", "operations"):
            if (operation.get("metadata") or {}).get("displayName") == _display_name(job):
                return Search(self._status(operation))
        return Search()

    async def status(self, batch: str) -> Status:
        """Return the state of a job."""
        return self._status(await self._http.get(self.server, _path(batch)))

    async def cancel(self, batch: str) -> Status:
        """Request a cancellation. Gemini has no state for a job that is being cancelled."""
        await self._http.post_for_headers(self.server, _path(batch) + ":cancel", b"{}", {})
        self._cancelled.add(batch)
        return Status(batch, "cancelling")

    async def download(self, status: Status, file: IO[bytes]) -> None:
        """Write the file of responses, which also has the errors."""
        for name in status.files:
            path = f"/{self._version}{_path(name)}:download"
            try:
                await self._http.download(self._root, path, file, alt="media")
            except ApiError as error:
                # No redirect is followed, but this is where Google serves the content of files.
                if "location" not in error.headers:
                    raise
                await self._http.download(self._root, f"/download{path}", file, alt="media")

    def succeeded(self, line: dict[str, Any]) -> bool:
        """Return whether a result line has an answer."""
        return (line.get("response") or {}).get("status_code") == HTTPStatus.OK

    def response(self, line: dict[str, Any]) -> dict[str, Any] | None:
        """Return a line's response, or None if its row was cancelled."""
        match line:
            case {"error": {"code": int(code)} as error}:
                if code == _CANCELLED:
                    return None
                raise self._error(error)
        return response_in(self.server, _in_snake_case(line))

    async def delete(self, job: Job) -> None:
        """Delete the files and the job. An input whose upload was not confirmed is found by its name."""
        files = list(job.files)
        if not files:
            listed = self._listed("/files", "files")
            files = [file["name"] async for file in listed if file.get("displayName") == _display_name(job)]
        for name in filter(None, (*files, job.id)):
            try:
                await self._http.delete(self.server, _path(name))
            except ApiError as error:
                # A file that is gone gives 403. The name of a file of responses is too long for this route.
                if not re.search("may not exist|cannot be more than", str(error)):
                    raise

    async def _listed(self, path: str, field: str) -> AsyncIterator[dict[str, Any]]:
        after: dict[str, str] = {}
        while True:
            page = await self._http.get(self.server, path, pageSize="100", **after)
            for resource in page.get(field) or ():
                yield resource
            if not page.get("nextPageToken"):
                return
            after = {"pageToken": page["nextPageToken"]}

    def _status(self, operation: dict[str, Any]) -> Status:
        about = operation["metadata"]
        state = str(about.get("state") or "pending").rpartition("_STATE_")[2].lower()
        file = (about.get("output") or operation.get("response") or {}).get("responsesFile")
        failure = operation.get("error") or {"message": "the batch has failed"}
        done = int((about.get("batchStats") or {}).get("successfulRequestCount") or 0)
        return Status(
            str(operation["name"]),
            "cancelling" if state not in _ENDED and operation["name"] in self._cancelled else state,
            ended=state in _ENDED,
            whole=state == "succeeded",
            # A job that is cancelled may return none of its finished rows, so a time limit must not rely on them.
            done=done if file else 0,
            files=(str(file),) if file else (),
            errors=((None, self._error(failure)),) if state == "failed" else (),
            lacks_output=state == "succeeded" and not file,
            lost=done if state in _ENDED - {"succeeded"} and not file else 0,
        )

    def _error(self, error: dict[str, Any]) -> ApiError:
        code = error.get("code") or 0
        status = code if code >= HTTPStatus.BAD_REQUEST else _STATUS_BY_CODE.get(code, 500)
        return error_of(self.server, status, error)


def _in_snake_case(value: Any) -> Any:
    """Return a result with OpenAI's field names. In a batch, Gemini writes them like ``promptTokens``."""
    if isinstance(value, dict):
        return {_CAPITAL.sub(r"_\g<0>", name).lower(): _in_snake_case(member) for name, member in value.items()}
    return list(map(_in_snake_case, value)) if isinstance(value, list) else value


def _display_name(job: Job) -> str:
    return f"wsaios-{job.token}"


def _path(name: str) -> str:
    """Return the path of a resource, whose name is like ``batches/abc``."""
    collection, _, own = name.partition("/")
    return f"/{quote(collection, safe='')}/{quote(own, safe='')}"
