"""The fake providers with their batch APIs, their bill, and the failures that providers document or users report.

A batch advances when it is polled or listed, so no test depends on time.
"""

import json
import random
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from email.parser import BytesParser
from email.policy import HTTP
from http.server import BaseHTTPRequestHandler
from itertools import count
from threading import RLock, Thread
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from tests.acceptance.model_service import KEY, ModelService, Reply, Request, error
from tests.servers import anthropic_service
from tests.servers.anthropic_service import AnthropicService

PAGE = 2
"""The batches in a page of the list, so that clients have to page."""
DROP = Reply(0)
Hook = Callable[[str], Reply | None]


@dataclass
class Job:
    """A batch at the provider. `results` has the reply to each row that has run, by its id."""

    id: str
    requests: dict[str, Request]
    created_s: float
    fields: dict[str, Any] = field(default_factory=dict)
    state: str = "in_progress"
    results: dict[str, Reply] = field(default_factory=dict)
    errors: list[dict[str, Any]] = field(default_factory=list)

    @property
    def ended(self) -> bool:
        return self.state not in {"in_progress", "cancelling"}

    @property
    def tokens(self) -> int:
        return sum(len(json.dumps(each.body.get("messages", ""))) // 4 for each in self.requests.values())


class BatchApi(ModelService):
    """What all the APIs share. `script` also decides the reply to each row of a batch.

    Attributes:
        online, batched: The requests that were answered and billed.
        steps: The requests to the batch API, such as ``create``.
        before, after: Get each step before and after it takes effect, and may replace the reply.
        outcomes: What becomes of the next batches: ``complete``, which is the default, or, once `share` of the rows
            have run, ``stall``, ``expire``, or ``omit`` the other rows from the results of a completed batch.
        honours_cancel: If false, a batch stays in the state ``cancelling``.
        queue_tokens: The most input tokens of all unfinished batches.
        hidden_lists: How many lists leave out the newest batch.
        batch_only: The models that refuse online calls.
    """

    def reset(self) -> None:
        super().reset()
        self.RequestHandlerClass = _Call
        self.lock = RLock()
        self.jobs: dict[str, Job] = {}
        self.files: dict[str, tuple[str, bytes]] = {}
        self.deleted: set[str] = set()
        self.online: list[Request] = []
        self.batched: list[Request] = []
        self.steps: list[str] = []
        self.before: Hook = lambda _: None
        self.after: Hook = lambda _: None
        self.outcomes: list[str] = []
        self.share = 0.5
        self.honours_cancel = True
        self.queue_tokens: int | None = None
        self.hidden_lists = 0
        self.batch_only: set[str] = set()
        self._outcome: dict[str, str] = {}
        self._numbers = count(1)

    @property
    def billed_prompts(self) -> Counter[str]:
        """How often each conversation was billed."""
        bodies = [each.body for each in (*self.online, *self.batched)]
        return Counter(json.dumps(each.get("messages") or each.get("input")) for each in bodies)

    @property
    def bill_ratio(self) -> float:
        """The bill as a share of that for answering each distinct request online."""
        return (len(self.online) + len(self.batched) / 2) / len(self.billed_prompts)

    @property
    def stored(self) -> set[str]:
        """What a client should have deleted."""
        return set(self.files)

    def finish(self) -> None:
        """Let the stalled batches run."""
        with self.lock:
            self.outcomes, self._outcome = [], {}

    def serve(self, method: str, target: str, headers: dict[str, str], data: bytes) -> Reply:
        url = urlsplit(target)
        for step, (verb, pattern) in self.ROUTES.items():
            if method == verb and (found := re.search(pattern + "$", url.path)):
                self.steps.append(step)
                if reply := self.before(step) or self._refused(headers):
                    return reply
                with self.lock:
                    try:
                        call = Request(target, headers, dict(parse_qsl(url.query)))
                        reply = getattr(self, f"_{step}")(call, data, *found.groups())
                    except KeyError as missing:
                        return error(404, f"No such object: {missing}")
                return self.after(step) or reply
        if method != "POST":
            return error(404, "no such path")
        return self._online(Request(target, headers, json.loads(data)))

    def _online(self, request: Request) -> Reply:
        if request.body.get("model") in self.batch_only:
            return Reply(400, {"error": {"code": "OperationNotSupported", "message": "The operation does not work."}})
        if request.body.get("messages") == [] and request.path.startswith("/v1/"):
            return error(400, "messages is empty")
        reply = self.reply(request)
        self.online += [request] * (reply.status == 200)
        return reply

    def _add(self, prefix: str, requests: dict[str, Request], **fields: Any) -> Job:
        job = Job(f"{prefix}_{next(self._numbers)}", requests, time.time(), fields)
        self.jobs[job.id] = job
        self._outcome[job.id] = self.outcomes.pop(0) if self.outcomes else "complete"
        return job

    def _is_queue_full(self, tokens: int) -> bool:
        queued = sum(each.tokens for each in self.jobs.values() if not each.ended)
        return self.queue_tokens is not None and queued + tokens > self.queue_tokens

    def _advance(self, job: Job) -> Job:
        outcome = self._outcome.get(job.id, "complete")
        if job.state == "cancelling" and self.honours_cancel:
            job.state = "cancelled"
        elif job.state == "in_progress":
            rows = len(job.requests) if outcome == "complete" else int(len(job.requests) * self.share)
            for name, request in list(job.requests.items())[len(job.results) : rows]:
                job.results[name] = reply = self._reply(request)
                self.batched += [request] * (reply.status == 200)
            job.state = {"stall": "in_progress", "expire": "expired"}.get(outcome, "completed")
        return job

    def _page(self, after: str | None) -> tuple[list[Job], bool]:
        jobs = [each for each in reversed(self.jobs.values()) if each.id not in self.deleted]
        if self.hidden_lists and after is None:
            self.hidden_lists -= 1
            jobs = jobs[1:]
        first = [each.id for each in jobs].index(after) + 1 if after else 0
        return [self._advance(each) for each in jobs[first : first + PAGE]], first + PAGE < len(jobs)

    def _cancelled(self, name: str) -> Job | None:
        job = self.jobs[name]
        if job.ended:
            return None
        job.state = "cancelling"
        return job


def in_any_order(lines: list[dict[str, Any]]) -> bytes:
    return "".join(json.dumps(each) + "\n" for each in random.sample(lines, len(lines))).encode()


class OpenAiBatchService(BatchApi):
    """OpenAI's Files and Batch APIs. With `azure`, counts are null and an empty error file comes with each success."""

    ROUTES = {  # noqa: RUF012
        "upload": ("POST", "/files"),
        "list_files": ("GET", "/files"),
        "download": ("GET", r"/files/([\w-]+)/content"),
        "delete": ("DELETE", r"/files/([\w-]+)"),
        "create": ("POST", "/batches"),
        "list": ("GET", "/batches"),
        "poll": ("GET", r"/batches/(\w+)"),
        "cancel": ("POST", r"/batches/(\w+)/cancel"),
    }

    def reset(self) -> None:
        super().reset()
        self.azure = False
        self.is_invalid: Callable[[dict[str, Any]], bool] = lambda _: False

    def _refused(self, headers: dict[str, str]) -> Reply | None:
        return None if headers.get("authorization") == f"Bearer {KEY}" else error(401, "no such key")

    def _upload(self, call: Request, data: bytes) -> Reply:
        form = BytesParser(policy=HTTP).parsebytes(
            f"content-type: {call.headers['content-type']}\r\n\r\n".encode() + data
        )
        parts = {each.get_param("name", header="content-disposition"): each for each in form.iter_parts()}
        if parts["purpose"].get_payload(decode=True) != b"batch" or not parts["file"].get_filename().endswith(".jsonl"):
            return error(400, "Invalid file format for Batch API. Must be .jsonl")
        return Reply(200, self._file(self._store(parts["file"].get_filename(), parts["file"].get_payload(decode=True))))

    def _store(self, name: str, content: bytes) -> str:
        self.files[file := f"file-{next(self._numbers)}"] = name, content
        return file

    def _file(self, file: str) -> dict[str, Any]:
        name, content = self.files[file]
        fixed = {"object": "file", "purpose": "batch", "status": "processed", "created_at": int(time.time())}
        return {"id": file, "filename": name, "bytes": len(content), **fixed}

    def _list_files(self, *_: object) -> Reply:
        return Reply(200, {"object": "list", "data": [self._file(each) for each in self.files], "has_more": False})

    def _download(self, _call: Request, _data: bytes, file: str) -> Reply:
        return Reply(200, self.files[file][1], {"content-type": "application/octet-stream"})

    def _delete(self, _call: Request, _data: bytes, file: str) -> Reply:
        del self.files[file]
        return Reply(200, {"id": file, "object": "file", "deleted": True})

    def _create(self, call: Request, data: bytes) -> Reply:
        asked = json.loads(data)
        lines = [json.loads(each) for each in self.files[asked["input_file_id"]][1].splitlines()]
        path = "/v1/" + re.sub(r"^/(v\d/)?", "", asked["endpoint"])
        requests = {each["custom_id"]: Request(path, call.headers, each["body"]) for each in lines}
        errors = [
            {"code": "invalid_request", "message": "This line is not valid.", "line": number, "param": None}
            for number, each in enumerate(lines, 1)
            if each["url"] != asked["endpoint"] or each["method"] != "POST" or self.is_invalid(each["body"])
        ]
        if len(requests) < len(lines):
            errors = [{"code": "duplicate_custom_id", "message": "The custom_id is not unique.", "line": None}]
        if self._is_queue_full(Job("", requests, 0).tokens):
            message = (
                f"Enqueued token limit reached for m in organization o. Limit: {self.queue_tokens:,} enqueued tokens."
            )
            errors = [{"code": "token_limit_exceeded", "message": message, "line": None, "param": None}]
        job = self._add("batch", requests, **asked)
        answer = self._view(job) | {"status": "validating"}
        if errors:
            job.state, job.errors = "failed", errors
        return Reply(200, answer)

    def _list(self, call: Request, _: bytes) -> Reply:
        jobs, more = self._page(call.body.get("after"))
        return Reply(200, {"object": "list", "data": [self._view(each) for each in jobs], "has_more": more})

    def _poll(self, _call: Request, _data: bytes, name: str) -> Reply:
        return Reply(200, self._view(self._advance(self.jobs[name])))

    def _cancel(self, _call: Request, _data: bytes, name: str) -> Reply:
        job = self._cancelled(name)
        return error(409, "Cannot cancel a batch that has ended.") if job is None else Reply(200, self._view(job))

    def _view(self, job: Job) -> dict[str, Any]:
        if job.ended and job.state != "failed" and "output_file_id" not in job.fields:
            self._write_results(job)
        done = sum(each.status == 200 for each in job.results.values())
        counts = {"total": len(job.requests), "completed": done, "failed": len(job.results) - done}
        view = {"id": job.id, "object": "batch", "status": job.state, "created_at": int(job.created_s), **job.fields}
        errors = {"object": "list", "data": job.errors} if job.errors else None
        return view | {"request_counts": None if self.azure else counts, "errors": errors}

    def _write_results(self, job: Job) -> None:
        lines: dict[str, list[dict[str, Any]]] = {"output": [], "error": []}
        for name in job.requests:
            line = {"id": f"batch_req_{name}", "custom_id": name, "response": None, "error": None}
            if reply := job.results.get(name):
                response = {"status_code": reply.status, "request_id": "req_1", "body": reply.body}
                lines["output" if reply.status == 200 else "error"].append(line | {"response": response})
            elif job.state == "expired":
                lines["error"].append(line | {"error": {"code": "batch_expired", "message": "The window has expired."}})
        for kind, own in lines.items():
            exists = own or (self.azure and kind == "error")
            job.fields[f"{kind}_file_id"] = self._store(f"{job.id}_{kind}.jsonl", in_any_order(own)) if exists else None


class AnthropicBatchService(BatchApi, AnthropicService):
    """Anthropic's Message Batches API."""

    ROUTES = {  # noqa: RUF012
        "create": ("POST", "/v1/messages/batches"),
        "list": ("GET", "/v1/messages/batches"),
        "poll": ("GET", r"/v1/messages/batches/(\w+)"),
        "cancel": ("POST", r"/v1/messages/batches/(\w+)/cancel"),
        "download": ("GET", r"/v1/messages/batches/(\w+)/results"),
        "delete": ("DELETE", r"/v1/messages/batches/(\w+)"),
    }

    @property
    def stored(self) -> set[str]:
        return self.jobs.keys() - self.deleted

    def _refused(self, headers: dict[str, str]) -> Reply | None:
        key = headers.get("x-api-key") or headers.get("authorization", "").removeprefix("Bearer ")
        is_valid = key == anthropic_service.KEY and "anthropic-version" in headers
        return None if is_valid else anthropic_service.error(401, "authentication_error", "invalid x-api-key")

    def _create(self, _: Request, data: bytes) -> Reply:
        items = json.loads(data)["requests"]
        headers = {"x-api-key": anthropic_service.KEY, "anthropic-version": "2023-06-01"}
        requests = {each["custom_id"]: Request("/v1/messages", headers, each["params"]) for each in items}
        if len(requests) < len(items) or not all(re.fullmatch(r"[A-Za-z0-9_-]{1,64}", each) for each in requests):
            return anthropic_service.error(400, "invalid_request_error", "requests: a custom_id is not valid")
        if self._is_queue_full(Job("", requests, 0).tokens):
            return anthropic_service.error(429, "rate_limit_error", "too many batch requests in the processing queue")
        return Reply(200, self._view(self._add("msgbatch", requests)))

    def _list(self, call: Request, _: bytes) -> Reply:
        jobs, more = self._page(call.body.get("after_id"))
        ends = {"first_id": jobs[0].id, "last_id": jobs[-1].id} if jobs else {"first_id": None, "last_id": None}
        return Reply(200, {"data": [self._view(each) for each in jobs], "has_more": more, **ends})

    def _poll(self, _call: Request, _data: bytes, name: str) -> Reply:
        return Reply(200, self._view(self._advance(self._existing(name))))

    def _cancel(self, _call: Request, _data: bytes, name: str) -> Reply:
        return Reply(200, self._view(self._cancelled(name) or self._existing(name)))

    def _download(self, _call: Request, _data: bytes, name: str) -> Reply:
        job = self._existing(name)
        if not job.ended:
            return anthropic_service.error(400, "invalid_request_error", "the batch has not ended")
        lines = [{"custom_id": each, "result": result} for each, result in self._results(job).items()]
        return Reply(200, in_any_order(lines), {"content-type": "application/binary"})

    def _delete(self, _call: Request, _data: bytes, name: str) -> Reply:
        if not self._existing(name).ended:
            return anthropic_service.error(400, "invalid_request_error", "cancel the batch first")
        self.deleted.add(name)
        return Reply(200, {"id": name, "message_batch_id": name, "type": "message_batch_deleted"})

    def _existing(self, name: str) -> Job:
        return self.jobs["deleted" if name in self.deleted else name]

    def _results(self, job: Job) -> dict[str, dict[str, Any]]:
        results: dict[str, dict[str, Any]] = {}
        for name in job.requests:
            if (reply := job.results.get(name)) and reply.status == 200:
                results[name] = {"type": "succeeded", "message": reply.body}
            elif reply:
                results[name] = {"type": "errored", "error": reply.body}
            elif job.state != "completed":
                results[name] = {"type": "expired" if job.state == "expired" else "canceled"}
        return results

    def _view(self, job: Job) -> dict[str, Any]:
        counts = dict.fromkeys(("processing", "succeeded", "errored", "canceled", "expired"), 0)
        counts |= Counter(each["type"] for each in self._results(job).values()) if job.ended else {}
        counts["processing"] = 0 if job.ended else len(job.requests)
        created = datetime.fromtimestamp(job.created_s, UTC).isoformat().replace("+00:00", "Z")
        return {
            "id": job.id,
            "type": "message_batch",
            "processing_status": "ended" if job.ended else "canceling" if job.state == "cancelling" else "in_progress",
            "request_counts": counts,
            "created_at": created,
            "expires_at": created,
            "results_url": f"{self.url}/messages/batches/{job.id}/results" if job.ended else None,
        }


class _Call(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: BatchApi

    def _serve(self) -> None:
        data = self.rfile.read(int(self.headers.get("content-length", 0)))
        reply = self.server.serve(self.command, self.path, {k.lower(): v for k, v in self.headers.items()}, data)
        if not reply.status:
            self.close_connection = True
            return
        body = reply.body if isinstance(reply.body, bytes) else json.dumps(reply.body).encode()
        self.send_response(reply.status)
        for name, value in {"content-type": "application/json", "content-length": len(body), **reply.headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_DELETE = _serve  # noqa: N815

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def batch_service(kind: type[BatchApi]) -> Iterator[BatchApi]:
    """Run a provider until the block ends."""
    with kind(0, None) as service:
        thread = Thread(target=service.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield service
        finally:
            service.shutdown()
            thread.join()
