"""Time what operators do on a ledger that has kept one batch from each of many nights."""

import os
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import fmean
from typing import Any, Final
from unittest import mock

import httpx

from benchmarks.harness.figures import MS, Values, time_ms
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from benchmarks.measures.service import served
from wsaios import Client, Scheduler
from wsaios.sdk.admin.health import examine

CHAT: Final = "a chat"
CHAT_BESIDE_SCAN: Final = "a chat while the Administration page loads"
_DAY_NS: Final = 86_400 * 10**9
_HOUR_S: Final = 3600
_MODEL: Final = '[models.timed]\nbackend = "benchmarks.measures.online:TimedModel"\noptions.call_s = 0.01\n'
_CHAT_BODY: Final = {"model": "timed", "messages": [{"role": "user", "content": "Hello"}]}
_WORKFLOW: Final = {"name": "one", "steps": [{"id": "all", "handler": "invert", "foreach": "[1]", "args": {"n": 1}}]}
_SCORE: Final = f"{__name__}:score"
_GOAL: Final = {"desc": "one", "metric": "result.score", "cadence_s": _HOUR_S, "strategies": [{"actions": [_SCORE]}]}
_TRIAL_FORM: Final = {"handler": "model/timed", "prompt": "{text}", "expect": "label", "sample": "2"}
_TRIAL_FILE: Final = ("rows.csv", "text,label\na,x\nb,y\nc,z\n")
_PAGES: Final = (
    *("/me", "/overview?size=false", "/activity", "/triggers", "/alerts", "/waits", "/waiting-steps"),
    *("/workers", "/models", "/limits", "/keys", "/usage", "/usage?by=model", "/usage?by=tenant", "/usage?by=day"),
    *("/tasks", "/tasks?state=failed", "/tasks?state=running", "/tasks?name=invert", "/tasks?handler=absent"),
    *("/tasks?tenant=default", "/tasks?batch={batch}", "/tasks?batch={batch}&state=failed", "/waits?task={task}"),
    *(f"/tasks/{{task}}{part}" for part in ("", "/arguments", "/history", "/steps", "/logs", "/why", "/updates")),
    *("/batches", "/batches?handler=absent", "/batches?tenant=default", "/usage?batch={batch}"),
    *(f"/batches/{{batch}}{part}" for part in ("", "/summary", "/fields", "/why", "/updates")),
    *(f"/batches/{{batch}}/results{query}" for query in ("", "?keep_columns=true", "?only=failed")),
    "/batches/{batch}/download?format=csv&keep_columns=true&readable=true",
    *("/trials?digest={digest}", "/batches/{trial}/wrong"),
    *("/runs", "/runs?state=failed", "/runs?workflow=one", "/runs?tenant=default"),
    *(f"/runs/{{run}}{part}" for part in ("", "/steps", "/definition", "/items?step=all", "/updates")),
    *("/goals", "/goals?tenant=default", "/goals/{goal}", "/goals/{goal}/cycles", "/goals/{goal}/settings"),
)
"""The GET requests of the dashboard's pages, except ``/tenants``, which is timed together with the chats.

The streams of updates end by themselves, because their work has finished.
"""


async def invert(n: int) -> float:
    """Fail for 0, which is the ledger's oldest task, so that a list of the newest failures has the longest way."""
    return 1 / n


async def score() -> dict[str, int]:
    """Give the goal a value to show."""
    return {"score": 1}


def measure(job: Job) -> Values:
    """Run one `stage`: ``make`` fills the ledger, and ``workload`` returns times in ms."""
    if job.string("stage") == "make":
        return run(_make(job), "uvloop")
    values = run(_prune(job), "uvloop")
    # With no model in that folder, `doctor` examines only the ledger.
    os.environ["WSAIOS_MODELS"] = job.folder
    config = Path(job.folder) / "models.toml"
    config.write_text(_MODEL)
    with served(job, "--config", str(config), "--handler", _SCORE) as http, Client(job.ledger()) as client:
        calls = _page_requests(http, client) | _lists(client) | {"doctor": partial(examine, job.ledger())}
        for command in ("wsaios task list", "wsaios task list --since 1h"):
            arguments = [sys.executable, "-m", *command.split(), "--ledger", job.ledger()]
            calls[command] = partial(subprocess.run, arguments, check=True, capture_output=True)
        # The rounds are interleaved, so that other load on the machine affects all requests alike.
        for _ in range(job.runs):
            for name, call in calls.items():
                values.setdefault(name, []).append(time_ms(call))
        return values | _chats(http, job.runs)


def _scheduler(job: Job) -> Scheduler:
    scheduler = Scheduler(job.ledger())
    scheduler.add_handler("invert", invert, max_attempts=1)
    return scheduler


async def _make(job: Job) -> Values:
    """Run each batch with the clock set back to its night. The last one runs now."""
    batches = job.number("batches")
    real_ns = time.time_ns
    for night in range(batches):
        ago_ns = (batches - 1 - night) * _DAY_NS
        rows = ({"n": n} for n in range(night, job.number("tasks"), batches))
        with mock.patch("time.time_ns", lambda ago_ns=ago_ns: real_ns() - ago_ns):
            async with _scheduler(job) as scheduler:
                await (await scheduler.submit_many("invert", rows, keep=True)).wait()
    return {}


async def _prune(job: Job) -> Values:
    """Time the first round of a new scheduler, which looks at every day. Also leave a workflow run for its page."""
    times_ms = []
    for _ in range(job.runs):
        async with _scheduler(job) as scheduler:
            await (await scheduler.run_workflow(_WORKFLOW)).result()
            begun = time.perf_counter()
            await scheduler._wiring.pruning.round(0.0)  # noqa: SLF001  # no public call runs a scheduler's own round
            times_ms.append((time.perf_counter() - begun) * MS)
    return {"a round of pruning": times_ms}


def _page_requests(http: httpx.Client, client: Client) -> dict[str, Callable[[], object]]:
    """Add a goal and a graded trial, which some pages need, and return a call for each request."""
    goal = http.post("/api/v1/goals", json=_GOAL).raise_for_status().json()
    upload = http.post("/api/v1/batches/upload", data=_TRIAL_FORM, files={"file": _TRIAL_FILE}).raise_for_status()
    trial = http.get(upload.json()["url"], params={"wait": 30}).raise_for_status().json()
    (oldest,) = client.tasks(limit=1)
    ids = {"task": oldest.id, "batch": oldest.batch, "run": client.runs(workflow="one")[0].id}
    ids |= {"goal": goal["id"], "trial": trial["id"], "digest": trial["meta"]["digest"]}
    return {f"GET {path}": partial(_get, http, path.format(**ids)) for path in _PAGES}


def _lists(client: Client) -> dict[str, Callable[[], object]]:
    """Return the calls that `task list` makes. The start of its process would hide their differences."""
    filters: dict[str, dict[str, Any]] = {
        "": {},
        " --state failed": {"states": ["failed"]},
        " --after ID": {"after": client.tasks(limit=100, newest_first=True)[-1].id},
        " --name invert": {"name": "invert"},
        " --since 1h": {"since": time.time() - _HOUR_S},
        " --until 1h": {"until": time.time() - _HOUR_S},
    }
    return {
        f"the query of task list{flags}": partial(client.tasks, limit=50, **options)
        for flags, options in filters.items()
    }


def _chats(http: httpx.Client, runs: int) -> Values:
    """Time chats one after another. The figures are means, since a median would hide a chat that waits for the scan."""

    def chat() -> None:
        http.post("/v1/chat/completions", json=_CHAT_BODY).raise_for_status()

    chat()
    alone_ms = [time_ms(chat) for _ in range(5 * runs)]
    with ThreadPoolExecutor(1) as thread:
        page = thread.submit(time_ms, partial(_get, http, "/tenants"))
        beside_ms = [time_ms(chat)]
        while not page.done():
            beside_ms.append(time_ms(chat))
    alone_ms += [time_ms(chat) for _ in range(5 * runs)]
    return {"GET /tenants": [page.result()], CHAT: [fmean(alone_ms)], CHAT_BESIDE_SCAN: [fmean(beside_ms)]}


def _get(http: httpx.Client, path: str) -> None:
    http.get(f"/api/v1{path}", timeout=600).raise_for_status()
