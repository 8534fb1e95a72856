"""The measures of a file of prompts that is sent to a chat endpoint."""

from benchmarks.harness.figures import Baseline, Figure, Measure
from benchmarks.harness.targets import at_least, at_most


def prompt_measures(*, quick: bool) -> list[Measure]:
    """List the measures. A smoke test leaves out Curator, whose environment takes minutes to install."""
    n = 1_000 if quick else 50_000
    few, many = (1_000, 2_000) if quick else (100_000, 1_000_000)
    measures = [_rate("aiohttp", "bare aiohttp loop", n), _rate("wsaios", "wsaios batch run", n)]
    measures.append(_rate("map", "wsaios.map on a DataFrame", n))
    measures += [] if quick else [_rate("curator", "Bespoke Curator", n)]
    return [
        *measures,
        _repeat(1_000 if quick else 100_000),
        _memory("few", few, None),
        _memory("many", many, Baseline(f"{few:,} rows", "prompt_memory.few", "peak_mib")),
        # Two rows of the first size fit into one of SQLite's pages, but only one of the second.
        *(_ledger_size(1_000 if quick else 10_000, size_bytes) for size_bytes in (2_000, 2_048)),
    ]


def _ledger_size(n: int, size_bytes: int) -> Measure:
    figures = (Figure("ratio", f"ledger ÷ input, {n:,} rows and a template of {size_bytes:,} bytes each", "×"),)
    size: dict[str, int | str] = {"n": n, "row_bytes": size_bytes, "template_bytes": size_bytes}
    return Measure(f"ledger_size.{size_bytes}", "ledger_size", figures, size, durable=False, repeats_itself=True)


def _rate(client: str, name: str, n: int) -> Measure:
    baseline = None if client == "aiohttp" else Baseline("bare aiohttp loop", "prompts.aiohttp")
    target = None
    if client == "map":
        baseline = Baseline("wsaios batch run", "prompts.wsaios")
        target = at_least(0.9)
    figures = (
        Figure(
            "per_s",
            f"{n:,} prompts, 200 ms latency, 500 at a time, with start-up: {name}",
            "/s",
            baseline,
            target=target,
        ),
        Figure("cpu_us", "CPU time per row", "µs", detail=True),
        Figure("peak_mib", "peak memory", "MiB", detail=True),
    )
    size: dict[str, int | str] = {"client": client, "n": n, "latency_ms": 200, "running": 500}
    # Curator takes minutes, so it runs once.
    return Measure(f"prompts.{client}", "prompts", figures, size, repeats_itself=client == "curator")


def _repeat(n: int) -> Measure:
    figures = (
        Figure("ratio", f"repeating {n:,} finished prompts with one added ÷ the first run", "×", target=at_most(0.3)),
        Figure("cpu_us", "CPU time per reused row", "µs", detail=True),
    )
    size: dict[str, int | str] = {"client": "wsaios", "n": n, "latency_ms": 200, "running": 500}
    return Measure("prompts.repeat", "repeated_prompts", figures, size, repeats_itself=True)


def _memory(name: str, n: int, baseline: Baseline | None) -> Measure:
    figures = (Figure("peak_mib", f"peak memory of wsaios batch run, {n:,} prompts", "MiB", baseline),)
    size: dict[str, int | str] = {"client": "wsaios", "n": n, "latency_ms": 0, "running": 500}
    return Measure(f"prompt_memory.{name}", "prompts", figures, size, repeats_itself=True)
