"""Build the task that sends a callback when a task, batch or run finishes."""

from typing import Any, Final
from urllib.parse import urlsplit

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Closed
from wsaios.kernel.reports.views import moment
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import CALLBACK_HANDLER, Batch, Failure, NewTask
from wsaios.kernel.workflows.run import Run, RunState

Ended = Closed | Batch | Run
MAX_RESULT_BYTES: Final = 16 << 10
"""Larger results are omitted from the callback."""
HOW_TO_SIGN: Final = """make one with  echo "whsec_$(openssl rand -base64 32)"  and set it as WSAIOS_CALLBACK_SECRET"""
_MAX_URL_CHARS: Final = 2000
_KEY_CHARS: Final = 200
_encode: Final = msgspec.json.Encoder().encode


def address(field: str, value: object) -> str:
    """Validate and return a callback URL.

    Raises:
        InvalidInput: the URL is invalid. The message omits it because it may contain secrets.
    """
    if not isinstance(value, str) or not _host(value) or len(value) > _MAX_URL_CHARS:
        reason = f"must be an http:// or https:// URL with a host, of at most {_MAX_URL_CHARS:,} plain ASCII characters"
        raise InvalidInput(field, reason)
    return value


def refuse_unsigned(callback: str, *, signs: bool) -> None:
    """Reject a callback if the scheduler has no signing secret.

    Raises:
        InvalidInput: there is no secret. The message explains how to create one.
    """
    if callback and not signs:
        raise InvalidInput("callback", f"this scheduler has no secret to sign callbacks with; {HOW_TO_SIGN}")


def move_callback_to_batch(template: NewTask, meta: dict[str, Any]) -> dict[str, Any]:
    """Return a batch's metadata with the callback moved into it from the row `template`.

    This clears `template.callback`, so that the batch calls back once instead of once per row.
    """
    kept = {name: value for name, value in meta.items() if name != "callback"}
    url = template.callback
    template.callback = ""
    return {**kept, "callback": url} if url else kept


def ended_message(ended: Ended, tenant: str, now_us: int) -> dict[str, Any]:
    """Describe a finished task, batch or run, for a callback or a plugin's hook."""
    if isinstance(ended, Closed):
        kind = "task"
        about = _task(ended)
    elif isinstance(ended, Run):
        kind = "run"
        about = _run(ended)
    else:
        kind = "batch"
        about = _batch(ended)
    at = moment(now_us).isoformat()
    return {"type": f"{kind}.ended", "timestamp": at, "data": {**about, "tenant": tenant, "ended_at": at}}


def call_back(ended: Ended, tenant: str, now_us: int) -> NewTask:
    """Return the task that posts the outcome of a finished task, batch or run to its callback URL."""
    if isinstance(ended, Closed):
        url = ended.outcome.body.callback
    else:
        url = ended.callback if isinstance(ended, Run) else str(ended.meta["callback"])
    message = ended_message(ended, tenant, now_us)
    # The body is stored as a string so that every attempt signs the same bytes.
    arguments = {"url": url, "body": _encode(message).decode(), "ended_s": now_us / 1e6}
    new = NewTask(CALLBACK_HANDLER, _encode(arguments), tenant=tenant)
    # One concurrency key per host, so that a backlog for one host does not delay the others.
    new.concurrency_key = f"callback {_host(url)}"[:_KEY_CHARS]
    return new


def _task(closed: Closed) -> dict[str, Any]:
    outcome = closed.outcome
    about = {"id": encode(outcome.id), "state": State(outcome.state).word, "handler": closed.handler}
    return about | _outcome_fields(outcome.failure, closed.result)


def _run(run: Run) -> dict[str, Any]:
    about = {"id": encode(run.id, "run"), "state": RunState(run.state).word, "workflow": run.name}
    return about | _outcome_fields(run.failure, (run.output or "").encode())


def _batch(batch: Batch) -> dict[str, Any]:
    counts = {State(number).word: count for number, count in sorted(batch.ended.items()) if count}
    all_succeeded = counts.get(State.SUCCEEDED.word, 0) == batch.rows
    about = {"id": encode(batch.id, "batch"), "state": (State.SUCCEEDED if all_succeeded else State.FAILED).word}
    return {**about, "handler": batch.handler, "name": batch.meta.get("name"), "rows": batch.rows, "ended": counts}


def _outcome_fields(failure: Failure | None, result: bytes) -> dict[str, Any]:
    """Return the failure and result fields of the message. The traceback is private and never sent."""
    why = None if failure is None else {"kind": failure.kind, "message": failure.message}
    return {"failure": why, "result": msgspec.Raw(result)} if 0 < len(result) <= MAX_RESULT_BYTES else {"failure": why}


def _host(url: str) -> str:
    """Return the host of a valid callback URL, or an empty string if the URL is invalid."""
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError:
        return ""
    plain = url.isascii() and url.isprintable() and " " not in url
    if parts.scheme not in {"http", "https"} or not plain:
        return ""
    return parts.hostname or ""
