"""The measures of what a request costs the service, and of what starting costs a client."""

import shutil
from typing import Final

from benchmarks.harness.figures import Baseline, Figure, Measure
from benchmarks.harness.targets import at_least, at_most

_CONNECTIONS: Final = 128
_STREAMS: Final = 50
_FRONT_ENDS: Final = 1
"""The figures are measured on two cores, and the leader needs one."""
_CALLS: Final = {
    "task": "submit a task",
    "wait": "submit a task and wait for its result",
    "run": "start a run",
    "grpc_task": "submit a task over gRPC",
    "grpc_wait": "submit a task and wait for its result over gRPC",
}
_CALL_TARGETS: Final = {"wait": at_most(2), "run": at_most(5)}
"""For the leader's CPU time, as a multiple of an empty route's."""
_FRONT_END_TARGETS: Final = {("task", "leader_us"): at_most(0.4), ("chat", "leader_us"): at_most(0.75)}


def request_measures(*, quick: bool) -> list[Measure]:
    """List the measures."""
    return [
        _task_cpu(2_048 if quick else 32_768),
        _front_ends("task", "a task", 2_048 if quick else 32_768, _CONNECTIONS),
        _front_ends("chat", "a chat", 1_024 if quick else 16_384, _CONNECTIONS),
        _front_ends("stream", "a streamed token", 2_000 if quick else 60_000, _STREAMS),
        _traces(2_048 if quick else 16_384),
        _calls("SQLite", 1_024 if quick else 6_144),
        _calls("PostgreSQL", 1_024 if quick else 6_144),
        _ramp("SQLite", quick=quick),
        _ramp("PostgreSQL", quick=quick),
        _start_up(1 if quick else 9),
    ]


def submission_rates(*, quick: bool) -> list[Measure]:
    """List the measures that need wrk."""
    seconds = 1 if quick else 8
    return [
        _rate("front_end", "one front end", seconds),
        _rate("one_process", "one process", seconds, front_ends=0),
        _rate("app", "serve --app", seconds, front_ends=0, app=True),
        _rate("keyed", "one front end, idempotency keys", seconds, keyed=True),
        _rate("postgres", "one front end, PostgreSQL", seconds, postgres=True),
    ]


def client_measures(*, quick: bool) -> list[Measure]:
    """List the measures of real HTTP clients. Java's needs a JDK."""
    clients = ["httpx", "requests", "java"] if shutil.which("javac") else ["httpx", "requests"]
    return [_client(client, 20 if quick else 250) for client in clients]


def _client(client: str, n: int) -> Measure:
    figures = (
        Figure("quick_percent", f"POST /tasks from {client}: share on the quick path", "%", target=at_least(95)),
        Figure("all_us", f"POST /tasks from {client}: the service's CPU time", "µs", detail=True),
    )
    return Measure(f"service.clients.{client}", "split_requests", figures, {"client": client, "callers": 16, "n": n})


def _rate(
    name: str,
    case: str,
    seconds: int,
    *,
    front_ends: int = _FRONT_ENDS,
    keyed: bool = False,
    app: bool = False,
    postgres: bool = False,
) -> Measure:
    subject = f"POST /tasks from wrk, {case}"
    figures = (
        Figure("per_s", f"{subject}: finished tasks", "/s"),
        Figure("p99_ms", f"{subject}: p99", "ms"),
        Figure("leader_us", f"{subject}: the leader's CPU time", "µs", detail=True),
        Figure("all_us", f"{subject}: CPU time with the front end's", "µs", detail=True),
    )
    size: dict[str, int | str] = {
        "seconds": seconds,
        "connections": 256,
        "front_ends": front_ends,
        "keyed": int(keyed),
        "app": int(app),
    }
    return Measure(f"service.rate.{name}", "submission_rate", figures, size, postgres=postgres)


def _task_cpu(n: int) -> Measure:
    label = f"CPU time of a durable POST /tasks, {_CONNECTIONS} connections"
    figures = (
        Figure("all_us", label, "µs", Baseline("an empty route", key="baseline_all_us"), target=at_most(1.35)),
        Figure("baseline_all_us", "CPU time of GET /healthz", "µs", detail=True),
    )
    size: dict[str, int | str] = {"kind": "task", "n": n, "connections": _CONNECTIONS, "front_ends": 0}
    return Measure("service.task_cpu", "request_cpu", figures, size)


def _traces(n: int) -> Measure:
    baseline = Baseline("without traces", key="baseline_leader_us")
    figures = (
        Figure(
            "leader_us", "CPU time of a durable POST /tasks, with 1 % of traces", "µs", baseline, target=at_most(1.4)
        ),
        Figure(baseline.key, "the same without traces", "µs", detail=True),
    )
    size: dict[str, int | str] = {"kind": "task", "n": n, "connections": _CONNECTIONS, "front_ends": 0, "percent": 1}
    return Measure("service.traces", "request_cpu", figures, size)


def _calls(database: str, n: int) -> Measure:
    empty = Baseline("an empty route", key="empty_us")
    figures = []
    for kind, subject in _CALLS.items():
        figures.append(
            Figure(
                f"{kind}_us",
                f"{subject}, on {database}: the leader's CPU time",
                "µs",
                empty,
                target=_CALL_TARGETS.get(kind),
            )
        )
        figures.append(Figure(f"{kind}_per_s", f"{subject}, on {database}: rate", "/s"))
        figures.append(Figure(f"{kind}_p99_ms", f"{subject}, on {database}: p99", "ms", detail=True))
    figures.append(Figure(empty.key, "CPU time of GET /healthz", "µs", detail=True))
    size: dict[str, int | str] = {"n": n, "connections": _CONNECTIONS}
    on_postgres = database == "PostgreSQL"
    name = "service.calls.postgres" if on_postgres else "service.calls.sqlite"
    return Measure(name, "service_calls", tuple(figures), size, postgres=on_postgres)


def _ramp(database: str, *, quick: bool) -> Measure:
    callers = 500 if quick else 10_000
    subject = f"a ramp to {callers:,} callers, on {database}"
    figures = (
        Figure("p99_ms", f"{subject}: p99 of a submission", "ms"),
        Figure("per_s", f"{subject}: rate", "/s"),
        Figure("probe_ms", f"{subject}: slowest probe of /healthz", "ms"),
        Figure("peak_mib", f"{subject}: the service's peak memory", "MiB"),
    )
    # A quick run only checks the measure, perhaps on a busy machine.
    size: dict[str, int | str] = {
        "callers": callers,
        "stage_ms": 200 if quick else 1_500,
        "probe_limit_s": 100 if quick else 5,
    }
    on_postgres = database == "PostgreSQL"
    name = "service.ramp.postgres" if on_postgres else "service.ramp.sqlite"
    return Measure(name, "ramp", figures, size, postgres=on_postgres)


def _front_ends(kind: str, subject: str, n: int, connections: int) -> Measure:
    quantities = [
        ("leader_us", "the leader's CPU time", "µs"),
        ("all_us", "CPU time of all processes", "µs"),
        ("projected_per_s", "rate projected from the leader's CPU time", "/s"),
    ]
    if kind != "stream":  # the model's server sets the rate of tokens
        quantities.append(("per_s", "measured rate", "/s"))
    figures = []
    for key, label, unit in quantities:
        baseline = Baseline("one process", key=f"baseline_{key}")
        figures.append(
            Figure(
                key, f"{subject}, with a front end: {label}", unit, baseline, target=_FRONT_END_TARGETS.get((kind, key))
            )
        )
        figures.append(Figure(baseline.key, f"{subject}, in one process: {label}", unit, detail=True))
    size: dict[str, int | str] = {"kind": kind, "n": n, "connections": connections, "front_ends": _FRONT_ENDS}
    return Measure(f"service.front_ends.{kind}", "request_cpu", tuple(figures), size)


def _start_up(n: int) -> Measure:
    baseline = Baseline("importing asyncio", key="asyncio_ms")
    figures = (
        Figure("client_ms", "CPU time of starting Python and creating a Client", "ms", baseline, target=at_most(4.2)),
        Figure("offline_ms", "the same, with a submission while no scheduler runs", "ms", baseline),
        Figure("asyncio_ms", "CPU time of starting Python and importing asyncio", "ms", detail=True),
    )
    return Measure("client.start_up", "start_up", figures, {"n": n}, durable=False)
