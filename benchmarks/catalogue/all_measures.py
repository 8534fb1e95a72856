"""All measures, with their sizes, figures and baselines."""

from collections.abc import Sequence
from typing import Final

from benchmarks.catalogue.call_measures import call_measures
from benchmarks.catalogue.component_measures import component_measures
from benchmarks.catalogue.database_measures import LAST_RELEASE, database_measures
from benchmarks.catalogue.design_measures import design_measures
from benchmarks.catalogue.durable_measures import durable_measures
from benchmarks.catalogue.example_measures import example_measures
from benchmarks.catalogue.failover_measures import failover_measures
from benchmarks.catalogue.kafka_measures import kafka_measures
from benchmarks.catalogue.live_text_measures import live_text_measures
from benchmarks.catalogue.prompt_measures import prompt_measures
from benchmarks.catalogue.remote_measures import remote_measures
from benchmarks.catalogue.request_measures import client_measures, request_measures, submission_rates
from benchmarks.catalogue.search_measures import search_measures
from benchmarks.comparison.systems import System
from benchmarks.harness.figures import FDATASYNC, Baseline, Figure, Measure
from benchmarks.harness.targets import Target, at_least, at_most
from benchmarks.runner.designs import DESIGNS

LOOPS: Final = ("uvloop", "asyncio")
HANDLERS: Final = {"coroutine": "coroutines", "thread": "functions in threads"}
SLOTS: Final = 256
ROWS: Final = 10_000_000
HEADLINE: Final = (
    "bare_loop.uvloop",
    "coroutine.as_completed.uvloop",
    "postgres.as_completed",
    "idle.uvloop",
    "prompts.aiohttp",
    "prompts.wsaios",
    "service.rate.one_process",
    "service.rate.front_end",
    "durable.steps",
    "clients.cpu",
    "remote.leader.1000x8",
)
"""The measures shown in docs/explanation/performance.md."""
_GROUPS: Final = {"headline": frozenset(HEADLINE), "designs": DESIGNS}
_HOW: Final = {"as_completed": "as_completed", "wait": "batch.wait", "single": "{callers:,} callers"}
_LOCAL_WAYS: Final = ("batched", "single", "direct")
_RATE_LIMITS: Final = (("requests", "headers"), ("tokens", "headers"), ("tokens", "flags"), ("requests", "429s"))
_CPU: Final = Figure("cpu_us", "CPU time per task, this process only", "µs", detail=True)
_P99: Final = Figure("p99_ms", "submit → result, p99", "ms", detail=True)
_SUBMIT: Final = Figure("submit_per_s", "rows accepted", "/s", detail=True)
_SUBMIT_LATENCY: Final = Figure("submit_p50_ms", "until submit returns, p50", "ms", FDATASYNC, detail=True)


def catalogue(
    rows: int | None = None, *, quick: bool = False, headline_tests: str = "", earlier: str = LAST_RELEASE
) -> list[Measure]:
    """List every measure in running order. `quick` selects small sizes for a smoke test.

    `rows` is the number of tasks in `waiting` (default: ten million); `blocked` uses a tenth of it.
    """
    many = rows or (100_000 if quick else ROWS)
    measures = [_bare_loop(loop, slots, quick=quick) for slots in (SLOTS, 2_048) for loop in LOOPS]
    measures += [_throughput(kind, how, loop, quick=quick) for kind in HANDLERS for loop in LOOPS for how in _HOW]
    measures.append(_throughput("coroutine", "as_completed", "uvloop", quick=quick, slots=2_048))
    measures.append(_thread_per_caller(quick=quick))
    measures += [_busy(loop, quick=quick) for loop in LOOPS]
    measures += [_metrics(how, quick=quick) for how in ("as_completed", "single")]
    measures += [_processes(how, loop, slots, quick=quick) for loop in LOOPS for how in _HOW for slots in (SLOTS, 0)]
    measures += [_postgres(how, quick=quick) for how in _HOW]
    measures += [_workflow(loop, 400 if quick else 10_000) for loop in LOOPS]
    measures += [_batch_run(handler, 4_000 if quick else 100_000) for handler in HANDLERS]
    measures += [_idle(loop, 100 if quick else 2_000) for loop in LOOPS]
    measures.append(_postgres_idle(100 if quick else 2_000))
    measures += [_sleeping(loop, 1 if quick else 10) for loop in LOOPS]
    measures += [_fan(loop, 5 if quick else 50) for loop in LOOPS]
    shapes = ((1, False), (100, False), (16, True))
    measures += [_shards(n_shards, mixed=mixed, rounds=2_000 if quick else 50_000) for n_shards, mixed in shapes]
    measures.append(_one_at_a_time(2_000 if quick else 50_000))
    measures += [_definitions(form, n // 100 if quick else n) for form, n in (("json", 100_000), ("yaml", 10_000))]
    measures += component_measures(quick=quick)
    measures += prompt_measures(quick=quick)
    measures += call_measures(quick=quick)
    measures += example_measures(quick=quick)
    measures += remote_measures(quick=quick)
    measures += failover_measures()
    measures += kafka_measures(quick=quick)
    measures += durable_measures(earlier, quick=quick)
    measures += live_text_measures(earlier, quick=quick)
    measures += database_measures(earlier, quick=quick)
    measures += search_measures(headline_tests, quick=quick)
    measures += design_measures(quick=quick)
    measures.append(_local_model(quick=quick))
    measures += [_rate_limit(*case, 2 if quick else 30) for case in _RATE_LIMITS]
    measures += [_service(512 if quick else 40_000), _round_trip(quick=quick), _sequential(400 if quick else 4_000)]
    measures += [_online(kind, 200 if quick else 10_000) for kind in ("local", "server")]
    measures.append(_gateway(2_000 if quick else 20_000))
    measures.append(_streams(20, 50, 50) if quick else _streams(300, 50, 300))
    measures += request_measures(quick=quick)
    measures += submission_rates(quick=quick)
    measures += client_measures(quick=quick)
    measures.append(_openai_batch(200 if quick else 50_000))
    measures.append(_noisy_neighbour(quick=quick))
    measures.append(_simulator(2_000 if quick else 1_000_000))
    return [*measures, _blocked(max(1_000, many // 10), 50 if quick else 300), _waiting(many)]


def select(measures: Sequence[Measure], only: Sequence[str], compared: Sequence[System] = ()) -> list[Measure]:
    """Select measures by name, name prefix or group. An empty `only` selects all.

    A measure that repeats one of the `compared` systems is left out, so that a report has one figure per case,
    unless it is another's baseline.
    """
    selected = [measure for measure in measures if _is_selected(measure.name, only)]
    baselines = {figure.baseline.measure for each in selected for figure in each.figures if figure.baseline}
    return [
        measure
        for measure in selected
        if measure.name in baselines or not any(_same_case(measure, system) for system in compared)
    ]


def _is_selected(name: str, only: Sequence[str]) -> bool:
    if not only or "wsaios" in only or "measures" in only or any(name in _GROUPS.get(word, ()) for word in only):
        return True
    return any(name == word or name.startswith(f"{word}.") for word in only)


def _same_case(measure: Measure, system: System) -> bool:
    same_parameters = bool(system.measure) and measure.size == {**system.measure, "n": system.n}
    return same_parameters and measure.postgres == (system.server == "postgres")


def _label(text: str, loop: str, slots: int = 0) -> str:
    """Append the event loop and the slot count to a label, where they are not the defaults."""
    return text + (f", {slots:,} slots" if slots else "") + ("" if loop == "uvloop" else f", {loop}")


def _over_bare_loop(loop: str, key: str = "per_s", slots: int = 0) -> Baseline:
    return Baseline("bare loop", f"bare_loop.{loop}" + (f".{slots}-slots" if slots else ""), key)


def _bare_loop(loop: str, slots: int, *, quick: bool) -> Measure:
    figures = (
        Figure("per_s", _label("bare loop", loop, 0 if slots == SLOTS else slots), "/s"),
        _CPU,
        Figure("idle_p50_ms", "idle round trip, p50", "ms", FDATASYNC, detail=True),
        Figure("idle_p99_ms", "idle round trip, p99", "ms", FDATASYNC, detail=True),
    )
    size: dict[str, int | str] = {"n": 4_000, "rounds": 100} if quick else {"n": 200_000, "rounds": 1_000}
    name = f"bare_loop.{loop}" + (f".{slots}-slots" if slots != SLOTS else "")
    return Measure(name, "bare_loop", figures, {"loop": loop, "slots": slots, **size})


def _throughput(handler: str, how: str, loop: str, *, quick: bool, slots: int = 0) -> Measure:
    return _end_to_end(
        f"{handler}.{how}.{loop}" + (f".{slots}-slots" if slots else ""),
        HANDLERS[handler],
        _over_bare_loop(loop, slots=slots),
        {"handler": handler, "how": how, "loop": loop, "slots": slots, "n": 60_000 if how == "single" else 200_000},
        quick=quick,
    )


def _thread_per_caller(*, quick: bool) -> Measure:
    """Define the throughput of a pool of threads that may grow until every caller has a thread."""
    return _end_to_end(
        "thread.single.uvloop.1000-slots",
        HANDLERS["thread"],
        Baseline("32 threads", "thread.single.uvloop"),
        {"handler": "thread", "how": "single", "loop": "uvloop", "slots": 1_000, "n": 60_000},
        quick=quick,
    )


def _busy(loop: str, *, quick: bool) -> Measure:
    """Define the throughput of coroutines while two CPU-bound handlers run in threads."""
    return _end_to_end(
        f"busy.as_completed.{loop}",
        "coroutines with 2 CPU-bound threads",
        Baseline("coroutines alone", f"coroutine.as_completed.{loop}"),
        {"handler": "coroutine", "how": "as_completed", "loop": loop, "slots": 0, "n": 100_000, "busy": 2},
        quick=quick,
    )


def _metrics(how: str, *, quick: bool) -> Measure:
    """Define the throughput of coroutines with metrics on and 1 % of traces sampled.

    A batch is one trace, whereas each single task can start its own.
    """
    size: dict[str, int | str] = {"handler": "coroutine", "how": how, "loop": "uvloop", "slots": 0}
    return _end_to_end(
        f"metrics.{how}.uvloop",
        "coroutines with metrics and 1 % of traces",
        Baseline("both off", f"coroutine.{how}.uvloop"),
        {**size, "n": 60_000 if how == "single" else 200_000, "metrics": 1, "traces_percent": 1},
        quick=quick,
        target=at_least(0.93),
    )


def _processes(how: str, loop: str, slots: int, *, quick: bool) -> Measure:
    """Define the throughput of two worker processes with `slots` slots, or of the default lane if `slots` is 0."""
    n = 100_000 if how != "single" else 20_000
    return _end_to_end(
        f"process.{how}.{loop}" + (f".{slots}-slots" if slots else ""),
        "functions in processes",
        _over_bare_loop(loop),
        {"handler": "process", "how": how, "loop": loop, "slots": slots, "n": n, "workers": 2},
        quick=quick,
    )


def _postgres(how: str, *, quick: bool) -> Measure:
    """Define the throughput of coroutines on PostgreSQL, whose server shares the CPUs."""
    n = 20_000 if how == "single" else 60_000
    return _end_to_end(
        f"postgres.{how}",
        "coroutines on PostgreSQL",
        _over_bare_loop("uvloop"),
        {"handler": "coroutine", "how": how, "loop": "uvloop", "slots": 0, "n": n},
        quick=quick,
        postgres=True,
    )


def _end_to_end(
    name: str,
    what: str,
    baseline: Baseline,
    size: dict[str, int | str],
    *,
    quick: bool,
    postgres: bool = False,
    target: Target | None = None,
) -> Measure:
    """Define a throughput measure. `size["how"]` selects concurrent callers, or one batch and how it is awaited."""
    how = str(size["how"])
    callers = (200 if quick else 1_000) if how == "single" else 0
    label = _label(f"{what}, {_HOW[how].format(callers=callers)}", str(size["loop"]), int(size["slots"]))
    rate = Figure("per_s", label, "/s", baseline, target=target)
    figures = (rate, _CPU, _P99) if callers else (rate, _CPU, _SUBMIT)
    small = {"n": 4_000} if quick else {}
    return Measure(name, "throughput", figures, {**size, "callers": callers, **small}, postgres=postgres)


def _workflow(loop: str, steps: int) -> Measure:
    figures = (
        Figure("per_s", _label(f"workflow steps, {steps:,} in layers", loop), "/s", _over_bare_loop(loop)),
        Figure("cpu_us", "CPU time per step, this process only", "µs", detail=True),
        Figure("check_s", "build and validate the definition", "s", detail=True),
    )
    size: dict[str, int | str] = {"loop": loop, "steps": steps, "width": min(steps // 4, 1_000)}
    return Measure(f"workflow.{loop}", "workflow", figures, size)


def _batch_run(handler: str, n: int) -> Measure:
    label = f"wsaios batch run, {n:,} CSV rows, {HANDLERS[handler]}, with start-up"
    figures = (Figure("per_s", label, "/s", _over_bare_loop("uvloop")),)
    return Measure(f"batch_run.{handler}", "batch_run", figures, {"handler": handler, "n": n})


def _idle(loop: str, rounds: int) -> Measure:
    label = _label("idle round trip", loop)
    figures = (
        Figure("p50_ms", f"{label}, p50", "ms", _over_bare_loop(loop, "idle_p50_ms")),
        Figure("p99_ms", f"{label}, p99", "ms", _over_bare_loop(loop, "idle_p99_ms")),
        _SUBMIT_LATENCY,
    )
    return Measure(f"idle.{loop}", "idle", figures, {"loop": loop, "rounds": rounds})


def _postgres_idle(rounds: int) -> Measure:
    figures = (
        Figure("p50_ms", "idle round trip on PostgreSQL, p50", "ms", Baseline("SQLite", "idle.uvloop", "p50_ms")),
        Figure("p99_ms", "idle round trip on PostgreSQL, p99", "ms", Baseline("SQLite", "idle.uvloop", "p99_ms")),
        _SUBMIT_LATENCY,
    )
    return Measure("postgres.idle", "idle", figures, {"loop": "uvloop", "rounds": rounds}, postgres=True)


def _sleeping(loop: str, seconds: int) -> Measure:
    label = _label("ready → started, 1,000 sleeping, 4,000 arrivals/s", loop)
    figures = (
        Figure("p50_ms", f"{label}, p50", "ms", FDATASYNC, detail=True),
        Figure("p99_ms", f"{label}, p99", "ms", FDATASYNC),
        Figure("due_p50_ms", "scheduled arrival → started, p50", "ms", FDATASYNC, detail=True),
        Figure("due_p99_ms", "scheduled arrival → started, p99", "ms", FDATASYNC, detail=True),
        Figure("asleep", "sleeping handlers, median", "", detail=True),
    )
    size: dict[str, int | str] = {"loop": loop, "rate": 4_000, "asleep": 1_000, "seconds": seconds}
    return Measure(f"sleeping.{loop}", "sleeping", figures, size)


def _fan(loop: str, rounds: int) -> Measure:
    label = _label("1 → 100 → 1 dependent tasks", loop)
    figures = (
        Figure("p50_ms", f"{label}, p50", "ms", FDATASYNC),
        Figure("p99_ms", f"{label}, p99", "ms", FDATASYNC, detail=True),
    )
    return Measure(f"fan.{loop}", "fan", figures, {"loop": loop, "width": 100, "rounds": rounds})


def _shards(n_shards: int, *, mixed: bool, rounds: int) -> Measure:
    shape = f"{n_shards} shard{'s' if n_shards > 1 else ''}{', mixed priorities' if mixed else ''}"
    baseline = Baseline("1 shard", "shards.1") if n_shards > 1 else None
    figures = (
        Figure("per_s", f"in-memory queue operations, depth 10,000, {shape}", "/s", baseline),
        Figure("cpu_us", "CPU time per operation", "µs", detail=True),
    )
    size: dict[str, int | str] = {"shards": n_shards, "priorities": int(mixed), "depth": 10_000, "rounds": rounds}
    return Measure(f"shards.{n_shards}" + (".mixed" if mixed else ""), "shards", figures, size, durable=False)


def _one_at_a_time(rounds: int) -> Measure:
    label = "in-memory queue operations, depth 10,000, 1 shard, tasks taken one at a time"
    figures = (Figure("per_s", label, "/s", Baseline("16 at a time", "shards.1")),)
    size: dict[str, int | str] = {"shards": 1, "priorities": 0, "depth": 10_000, "rounds": rounds, "take": 1}
    return Measure("shards.1-at-a-time", "shards", figures, size, durable=False)


def _definitions(form: str, steps: int) -> Measure:
    figures = (
        Figure("s", f"parse and validate {steps:,} steps of {form.upper()}", "s"),
        Figure("cpu_s", "CPU time", "s", detail=True),
        Figure("growth", "time per step relative to a quarter of the steps; 1 is linear", "", detail=True),
        Figure("load_s", "load the validated definition from its stored text", "s", detail=True),
    )
    return Measure(f"definitions.{form}", "definitions", figures, {"form": form, "steps": steps}, durable=False)


def _local_model(*, quick: bool) -> Measure:
    batched = "SmolLM2 rows of 16 tokens, dynamic batching"
    figures = (
        Figure("batched_per_s", batched, "/s", Baseline("one row at a time", key="single_per_s")),
        Figure("batched_per_s", f"{batched}, overhead", "/s", Baseline("direct calls", key="direct_per_s")),
        Figure("single_per_s", "one row at a time", "/s", detail=True),
        Figure("direct_per_s", "the same batches, transformers alone", "/s", detail=True),
        *(Figure(f"{how}_per_cpu_s", f"{how}, rows per CPU second", "/s", detail=True) for how in _LOCAL_WAYS),
    )
    rows, batches, singles = (4, 1, 1) if quick else (32, 2, 8)
    return Measure("local_model", "local_model", figures, {"rows": rows, "batches": batches, "singles": singles})


def _rate_limit(tighter: str, source: str, seconds: int) -> Measure:
    case = f"a limit on {tighter} per minute, known from {source}"
    figures = (Figure("used", f"{case}: allowance used", "%"), Figure("refused", f"{case}: calls refused", "%"))
    tpm = 1_200_000 if tighter == "tokens" else 2_400_000
    size: dict[str, int | str] = {"rpm": 6_000, "tpm": tpm, "source": source, "seconds": seconds}
    return Measure(f"rate_limit.{tighter}.{source}", "rate_limit", figures, size)


def _service(n: int) -> Measure:
    figures = (
        Figure("per_s", "durable POST /tasks, 64 connections", "/s", Baseline("an empty route", key="empty_per_s")),
        Figure("empty_per_s", "GET /healthz, 64 connections", "/s", detail=True),
    )
    return Measure("service.post", "service", figures, {"n": n, "connections": 64})


def _round_trip(*, quick: bool) -> Measure:
    label, peer = "submit → result over HTTP, 255 in flight", "FastAPI, Celery and Redis"
    figures = (
        Figure("per_s", label, "/s", Baseline(peer, key="peer_per_s")),
        Figure("p99_ms", f"{label}, p99", "ms", Baseline(peer, key="peer_p99_ms")),
        Figure("cpu_us", "server CPU time per task", "µs", Baseline(peer, key="peer_cpu_us"), detail=True),
        Figure("peer_per_s", peer, "/s", detail=True),
        Figure("peer_p99_ms", f"{peer}, p99", "ms", detail=True),
        Figure("peer_cpu_us", f"{peer}, CPU time per task", "µs", detail=True),
    )
    n, peer_n = (1_000, 500) if quick else (12_000, 3_000)
    return Measure("service.round_trip", "round_trip", figures, {"n": n, "peer_n": peer_n, "callers": 255})


def _sequential(n: int) -> Measure:
    peer = Baseline("Huey on SQLite", key="peer_per_s")
    figures = (
        Figure("per_s", "acknowledgements to one sequential Client.submit caller", "/s", peer),
        Figure("peer_per_s", "Huey on SQLite, a sync per commit", "/s", detail=True),
    )
    return Measure("service.sequential", "sequential", figures, {"tasks": n})


def _online(kind: str, n: int) -> Measure:
    model = f"simulated {kind} model"
    allowed, alone = Baseline("idle p99 plus one step", key="allowed_ms"), Baseline("alone", key="alone_per_s")
    figures = (
        Figure("p99_ms", f"online p99 beside a batch of {n:,} rows, {model}", "ms", allowed, target=at_most(1)),
        Figure("per_s", f"batch rows beside light online traffic, {model}", "/s", alone),
        Figure("allowed_ms", f"idle online p99 plus one batch step, {model}", "ms", detail=True),
        Figure("alone_per_s", f"batch rows alone, {model}", "/s", detail=True),
    )
    return Measure(f"service.online.{kind}", "online", figures, {"n": n, "kind": kind})


def _gateway(n: int) -> Measure:
    relay = "bare aiohttp relay"
    figures = (
        Figure(
            "cpu_us",
            "CPU time of an online chat call, 64 callers",
            "µs",
            Baseline(relay, key="relay_cpu_us"),
            target=at_most(3),
        ),
        Figure("added_ms", "latency added to a chat call, one caller", "ms", Baseline(relay, key="relay_added_ms")),
        Figure("relay_cpu_us", f"CPU time of a call, {relay}", "µs", detail=True),
        Figure("relay_added_ms", f"added latency, {relay}", "ms", detail=True),
    )
    return Measure("service.gateway", "gateway", figures, {"n": n})


def _streams(tokens: int, few: int, many: int) -> Measure:
    relay = "bare aiohttp relay"
    figures = (
        Figure(
            "cpu_us",
            f"CPU time of a streamed token, {few} streams",
            "µs",
            Baseline(relay, key="relay_cpu_us"),
            target=at_most(1.7),
        ),
        Figure(
            "many_s",
            f"{many} streams of {tokens} tokens, 20 ms each",
            "s",
            Baseline(relay, key="relay_many_s"),
            target=at_most(1.2),
        ),
        Figure("relay_cpu_us", f"CPU time of a token, {relay}", "µs", detail=True),
        Figure("relay_many_s", f"{many} streams, {relay}", "s", detail=True),
        Figure("many_cpu_s", f"CPU time of {many} streams", "s", detail=True),
        Figure("relay_many_cpu_s", f"CPU time of {many} streams, {relay}", "s", detail=True),
    )
    return Measure("service.streams", "streams", figures, {"tokens": tokens, "few": few, "many": many})


def _openai_batch(n: int) -> Measure:
    figures = (
        Figure("growth_mib", f"server memory growth, OpenAI batch of {n * 4000 / 1e6:g} MB", "MiB"),
        Figure("s", f"upload, run and download of {n:,} lines", "s", detail=True),
    )
    return Measure("service.openai_batch", "openai_batch", figures, {"n": n})


def _noisy_neighbour(*, quick: bool) -> Measure:
    ordinary = Baseline("beside an ordinary batch", key="ordinary_p99_ms")
    kinds = ("schemas", "filters", "trigger_rows", "foreach", "uploads", "bodies")
    figures = (
        Figure(
            "p99_ms",
            "a tenant's chat calls and small batches beside a noisy neighbour, p99",
            "ms",
            ordinary,
            target=at_most(5),
        ),
        Figure("errors", "its calls that failed", "calls", target=at_most(0)),
        Figure("growth_mib", "server memory growth under a noisy neighbour", "MiB", target=at_most(300)),
        Figure("ordinary_p99_ms", "p99 beside an ordinary batch", "ms", detail=True),
        *(
            Figure(f"{kind}_p99_ms", f"p99 beside {kind.replace('_', ' ')}", "ms", ordinary, detail=True)
            for kind in kinds
        ),
    )
    size: dict[str, int | str] = {"percent": 2 if quick else 100, "calls_per_s": 4 if quick else 40}
    return Measure("noisy_neighbour", "noisy_neighbour", figures, size)


def _simulator(n: int) -> Measure:
    figures = (Figure("s", f"wsaios simulate, {n:,} requests, with start-up", "s"),)
    return Measure("simulator", "simulator", figures, {"n": n}, durable=False)


def _blocked(rows: int, rounds: int) -> Measure:
    figures = (
        Figure("p99_ms", f"submit → started behind {rows:,} blocked tasks, p99", "ms", FDATASYNC),
        Figure("p50_ms", "submit → started, p50", "ms", FDATASYNC, detail=True),
        Figure("max_ms", "submit → started, maximum", "ms", FDATASYNC, detail=True),
    )
    return Measure("blocked", "blocked", figures, {"rows": rows, "rounds": rounds}, repeats_itself=True)


def _waiting(rows: int) -> Measure:
    waiting = f"{rows:,} waiting"
    figures = (
        Figure("over_mib", f"{waiting}: peak memory above 10,000 waiting", "MiB"),
        Figure("restart_killed_s", f"{waiting}: start → first dispatch after a kill", "s"),
        Figure("make_over_mib", "peak memory above 10,000 waiting, during submission", "MiB", detail=True),
        Figure("many_mib", f"peak memory, {waiting}", "MiB", Baseline("10,000 waiting", key="few_mib"), detail=True),
        Figure("few_mib", "peak memory, 10,000 waiting", "MiB", detail=True),
        Figure("restart_clean_s", "start → first dispatch after a normal stop", "s", detail=True),
        Figure("restart_cold_s", "start → first dispatch with a cold page cache", "s", detail=True),
        Figure("process_clean_s", "process launch → first dispatch after a normal stop", "s", detail=True),
        Figure("process_killed_s", "process launch → first dispatch after a kill", "s", detail=True),
        Figure("make_s", "submit all rows as one batch to a paused lane", "s", detail=True),
        Figure("make_per_s", "rows submitted", "/s", detail=True),
        Figure("size_gib", "ledger size on disk", "GiB", detail=True),
    )
    return Measure("waiting", "waiting", figures, {"rows": rows}, repeats_itself=True)
