"""A fake Gemini: its OpenAI-compatible chat API, and the files and batches of its own API."""

import json
import re
from dataclasses import replace

from tests.acceptance.model_service import KEY, Reply, Request
from tests.servers.batch_apis import BatchApi, Job, in_any_order

_STATES = {"in_progress": "RUNNING", "cancelling": "RUNNING", "completed": "SUCCEEDED"}
_RPC_CODES = {400: 3, 403: 7, 429: 8, 503: 14}


def error(code, message):
    return Reply(code, {"error": {"code": code, "message": message}})


class GeminiBatchService(BatchApi):
    """A file of responses has a name that is too long to delete it by, and goes with its job.

    Attributes:
        keeps_partial_results: Whether a job that did not succeed returns the rows that had finished.
        redirects: Whether a download is redirected to ``/download``.
    """

    ROUTES = {  # noqa: RUF012
        "upload": ("POST", "^/upload/v1beta/files"),
        "list_files": ("GET", "^/v1beta/files"),
        "download": ("GET", r"^(/download)?/v1beta/(files/[\w-]+):download"),
        "delete": ("DELETE", r"^/v1beta/((?:files|batches)/[\w-]+)"),
        "create": ("POST", r"^/v1beta/models/([\w.-]+):batchGenerateContent"),
        "list": ("GET", "^/v1beta/batches"),
        "poll": ("GET", r"^/v1beta/(batches/\w+)"),
        "cancel": ("POST", r"^/v1beta/(batches/\w+):cancel"),
    }

    def reset(self):
        super().reset()
        self.root = f"http://127.0.0.1:{self.server_port}"
        self.url = f"{self.root}/v1beta/openai"
        self.keeps_partial_results = True
        self.redirects = False
        self._uploads = {}

    def _refused(self, headers):
        is_valid = headers.get("x-goog-api-key") == KEY and "authorization" not in headers
        is_in_session = "upload" in headers.get("x-goog-upload-command", "")
        return None if is_valid or is_in_session else error(400, "API key not valid.")

    def _online(self, request):
        if not request.path.startswith("/v1beta/openai/"):
            return error(404, "no such path")
        return super()._online(replace(request, path=request.path.replace("/v1beta/openai/", "/v1/")))

    def _reply(self, request):
        contents = [each["content"] for each in request.body.get("messages", ())]
        if any(part["type"] == "file" for each in contents if isinstance(each, list) for part in each):
            return Reply(400, [error(400, "Invalid content part type: file").body])
        return super()._reply(request)

    def _upload(self, call, data):
        headers = call.headers
        if (headers.get("x-goog-upload-protocol"), headers["x-goog-upload-command"]) == ("resumable", "start"):
            session, about = str(next(self._numbers)), json.loads(data)["file"]
            size = int(headers["x-goog-upload-header-content-length"])
            self._uploads[session] = about.get("displayName") or about["display_name"], size
            url = f"{self.root}/upload/v1beta/files?upload_id={session}&upload_protocol=resumable"
            return Reply(200, b"", {"x-goog-upload-url": url, "x-goog-upload-status": "active"})
        title, size = self._uploads.pop(call.body["upload_id"])
        if (headers["x-goog-upload-command"], headers["x-goog-upload-offset"], len(data)) != (
            "upload, finalize",
            "0",
            size,
        ):
            return error(400, "The upload is incomplete.")
        self.files[name := f"files/f{next(self._numbers)}"] = title, data
        return Reply(200, {"file": {"name": name, "state": "ACTIVE"}}, {"x-goog-upload-status": "final"})

    def _list_files(self, *_):
        files = [{"name": name, "displayName": title} for name, (title, _) in self.files.items() if title]
        return Reply(200, {"files": files} if files else {})

    def _download(self, call, _data, is_redirected, name):
        if call.body.get("alt") != "media":
            return error(400, "alt must be media")
        if self.redirects and not is_redirected:
            return Reply(302, b"", {"location": f"{self.root}/download{call.path}"})
        return Reply(200, self.files[name][1], {"content-type": "application/octet-stream"})

    def _delete(self, _call, _data, name):
        if name.startswith("batches/"):
            self.files.pop(_responses_file(self._existing(name)), None)
            self.deleted.add(name)
        elif len(name.removeprefix("files/")) > 40:
            return error(400, "File ID (name excluding 'files/') cannot be more than 40 characters.")
        elif self.files.pop(name, None) is None:
            return error(403, "You do not have permission to access the File or it may not exist.")
        return Reply(200, {})

    def _create(self, _call, data, model):
        asked = json.loads(data)["batch"]
        lines = map(json.loads, self.files[asked["inputConfig"]["fileName"]][1].splitlines())
        headers = {"authorization": f"Bearer {KEY}"}
        requests = {each["custom_id"]: Request(each["url"], headers, each["body"] | {"model": model}) for each in lines}
        if self._is_queue_full(Job("", requests, 0).tokens):
            return error(429, "You exceeded your current quota, please check your plan and billing details.")
        view = self._view(self._add("batches/job", requests, **asked))
        view["metadata"]["state"] = "BATCH_STATE_PENDING"
        return Reply(200, view)

    def _list(self, call, _):
        jobs, more = self._page(call.body.get("pageToken"))
        page = {"operations": [self._view(each) for each in jobs]} if jobs else {}
        return Reply(200, page | ({"nextPageToken": jobs[-1].id} if more else {}))

    def _poll(self, _call, _data, name):
        return Reply(200, self._view(self._advance(self._existing(name))))

    def _cancel(self, _call, _data, name):
        self._cancelled(name)
        return Reply(200, {})

    def _existing(self, name):
        return self.jobs["deleted" if name in self.deleted else name]

    def _view(self, job):
        done = sum(each.status == 200 for each in job.results.values())
        about = {
            "displayName": job.fields.get("displayName"),
            "state": "BATCH_STATE_" + _STATES.get(job.state, job.state.upper()),
            "batchStats": {"requestCount": str(len(job.requests)), "successfulRequestCount": str(done)},
        }
        view = {"name": job.id, "metadata": about, "done": job.ended}
        if job.ended and job.results and (job.state == "completed" or self.keeps_partial_results):
            lines = [_result_line(name, reply) for name, reply in job.results.items()]
            self.files.setdefault(_responses_file(job), ("", in_any_order(lines)))
            about["output"] = {"responsesFile": _responses_file(job)}
        if job.ended and job.state != "completed":
            view["error"] = job.errors[0] if job.errors else {"code": 1, "message": f"The job is {job.state}."}
        return view


def _responses_file(job):
    return f"files/batch-{job.id.removeprefix('batches/'):x<36}"


def _result_line(name, reply):
    if reply.status != 200:
        problem = (reply.body[0] if isinstance(reply.body, list) else reply.body)["error"]
        return {"custom_id": name, "error": {"code": _RPC_CODES.get(reply.status, 13), "message": problem["message"]}}
    return {"custom_id": name, "response": {"status_code": 200, "body": _in_camel_case(reply.body)}}


def _in_camel_case(value):
    if isinstance(value, dict):
        return {re.sub("_(.)", lambda at: at[1].upper(), name): _in_camel_case(each) for name, each in value.items()}
    return list(map(_in_camel_case, value)) if isinstance(value, list) else value
