"""The measures of live text."""

from benchmarks.catalogue.beside_dbos import beside_dbos
from benchmarks.harness.figures import Figure, Measure
from benchmarks.harness.targets import at_most


def live_text_measures(earlier: str, *, quick: bool) -> list[Measure]:
    """List the measures."""
    streamed = (
        *beside_dbos("cpu_1_ms", "live text: CPU time per token, 1 stream", "ms", earlier, at_most(0.4)),
        *beside_dbos("cpu_20_ms", "live text: CPU time per token, 20 streams", "ms", earlier, at_most(0.16)),
        *beside_dbos("p95_1_ms", "live text: p95 delay of a token, 1 stream", "ms", earlier, at_most(0.25)),
        *beside_dbos("p95_20_ms", "live text: p95 delay of a token, 20 streams", "ms", earlier, at_most(0.8)),
        Figure("cpu_100_ms", "live text: CPU time per token, 100 streams", "ms"),
        Figure("p95_100_ms", "live text: p95 delay of a token, 100 streams", "ms"),
    )
    unstreamed = tuple(
        Figure(kind, f"CPU time of {kind} without live text", f"× {earlier}") for kind in ("tasks", "prompts")
    )
    size: dict[str, int | str] = {"earlier": earlier, "n": 100 if quick else 5_000, "client": "wsaios", "running": 500}
    return [
        Measure("live_text.streams", "live_text", streamed, {"earlier": earlier, "tokens": 10 if quick else 200}),
        Measure("live_text.unused", "unstreamed", unstreamed, size, repeats_itself=True),
    ]
