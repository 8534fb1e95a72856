"""The measures of durable functions."""

from msgspec.structs import replace

from benchmarks.catalogue.beside_dbos import beside_both_forms
from benchmarks.harness.figures import Baseline, Figure, Measure
from benchmarks.harness.targets import at_least, at_most


def durable_measures(earlier: str, *, quick: bool) -> list[Measure]:
    """List the measures."""
    speed = (
        *beside_both_forms("one_per_s", "steps of one durable function on PostgreSQL", "/s", earlier, at_least(1.6)),
        *beside_both_forms("cpu_ms", "CPU per step of one durable function", "ms", earlier, sync_target=at_most(0.85)),
        *beside_both_forms("many_per_s", "steps of 1,000 functions at once", "/s", earlier, at_least(8)),
    )
    few, many = (100, 1_000) if quick else (1_000, 100_000)
    memory = (
        Figure(
            "many_mib",
            f"memory, {many:,} waiting functions",
            "MiB",
            Baseline(f"{few:,}", key="few_mib"),
            target=at_most(1.5),
        ),
        Figure("few_mib", f"memory, {few:,} waiting functions", "MiB", detail=True),
    )
    short, long = (2, 20) if quick else (20, 200)
    ledger = (
        Figure(
            "long_kib",
            f"ledger growth, agent of {long} turns",
            "KiB",
            Baseline(f"{short} turns", key="short_kib"),
            target=at_most(12),
        ),
        Figure("short_kib", f"ledger growth, agent of {short} turns", "KiB", detail=True),
    )
    steps: dict[str, int | str] = {
        "earlier": earlier,
        "steps": 5 if quick else 200,
        "functions": 20 if quick else 1_000,
    }
    return [
        Measure("durable.steps", "durable_steps", speed, steps),
        Measure("durable.memory", "durable_memory", memory, {"few": few, "many": many}, repeats_itself=True),
        Measure("durable.ledger", "agent_ledger", ledger, {"short": short, "long": long}, repeats_itself=True),
        *_client_measures(earlier, quick=quick),
        _worker_measure(earlier, quick=quick),
    ]


def _worker_measure(earlier: str, *, quick: bool) -> Measure:
    """Describe the measure of `wsaios work`."""
    figures = []
    for case, subject in (("steps", "durable step"), ("requests", "request")):
        on_worker = Figure(f"worker_{case}_ms", f"CPU per {subject} on a worker", "ms")
        embedded = Figure(f"embedded_{case}_ms", f"CPU per {subject}, embedded", "ms")
        for figure in (on_worker, embedded):
            baseline = Baseline(earlier, key=f"earlier_{figure.key}")
            figures.append(replace(figure, baseline=baseline))
            figures.append(Figure(baseline.key, f"{earlier}: {figure.label}", "ms", detail=True))
        beside_embedded = Baseline("embedded", key=embedded.key)
        figures.append(Figure(on_worker.key, f"{on_worker.label}, beside embedded", "ms", beside_embedded))
    size = {"tasks": 1, "steps": 20, "requests": 5} if quick else {"tasks": 10, "steps": 200, "requests": 25}
    return Measure("durable.worker", "worker_cpu", tuple(figures), {"earlier": earlier, **size})


def _client_measures(earlier: str, *, quick: bool) -> list[Measure]:
    """List the measures of `wsaios.clients`."""
    cpu = (
        *beside_both_forms("cpu_1_ms", "CPU per request, one conversation", "ms", earlier, at_most(1.15)),
        *beside_both_forms("cpu_20_ms", "CPU per request, 20 conversations", "ms", earlier, at_most(0.6)),
    )
    size: dict[str, int | str] = {"earlier": earlier, "turns": 5 if quick else 25, "conversations": 20 if quick else 40}
    turns = 25 if quick else 250
    long = (
        Figure("ledger_kib", f"ledger growth, conversation of {turns} turns", "KiB"),
        Figure("replay_s", "its replay", "s", Baseline("its first run", key="first_s")),
        Figure("first_s", "its first run", "s", detail=True),
    )
    return [
        Measure("clients.cpu", "client_cpu", cpu, size),
        Measure("clients.long", "long_conversation", long, {"turns": turns}),
    ]
