"""The comparisons that the four designs report, and the pairs of our figures that correspond to them.

- Ten modules: each waits 300 ms. Unlike the design's chain, ours goes through the scheduler too.
- Inference: each caller submits one sentence to all-MiniLM-L6-v2 on the CPU, and waits for its vector. A call uses one
  core for every four rows, so batching is slower with four callers, whose single calls use both cores.
- Threads: every lane has a bound, so a pool with one thread for each of 1,000 callers stands for the unbounded one.
- Taking tasks: this is the queue in memory alone, without the ledger.
- Preemption: bulk coroutines reach a checkpoint every 10 ms. The design's figure is for an operating system's kernel.
"""

from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

from benchmarks.harness.figures import Summary
from benchmarks.runner.report import format_value, markdown_table


class Pair(NamedTuple):
    """The figure `key` of the measure `before`, and of the measure `after`."""

    before: str
    after: str
    key: str


class Comparison(NamedTuple):
    """A design's own figures, which way they went, and our pair or the reason why we have none."""

    design: int
    subject: str
    quoted: str
    went: Literal["up", "down"]
    ours: Pair | str


_MODULES: Final = ("ten_modules.chain", "ten_modules")
_BATCHES_32: Final = ("batching.32.off", "batching.32.on")
_BATCHES_4: Final = ("batching.4.off", "batching.4.on")
_POOLS: Final = ("thread.single.uvloop.1000-slots", "thread.single.uvloop")
_ASYNC: Final = ("thread.single.uvloop", "coroutine.single.uvloop")
_TAKEN: Final = Pair("shards.1-at-a-time", "shards.1", "per_s")
_URGENT: Final = Pair("preemption.off", "preemption.on", "p50_ms")
_NO_TUNED: Final = "no tuned variant to compare"
COMPARISONS: Final = (
    Comparison(1, "ten modules, one after another → a workflow: latency", "3.2 → 1.1 s", "down", Pair(*_MODULES, "s")),
    Comparison(1, "the same: rate (ours is 60 ÷ latency)", "30 → 85/min", "up", Pair(*_MODULES, "per_min")),
    Comparison(2, "default → tuned scheduler: latency", "128 → 41 ms", "down", _NO_TUNED),
    Comparison(2, "the same: rate", "8,200 → 21,500/s", "up", _NO_TUNED),
    Comparison(2, "single → batched inference, our 32 callers: rate", "85 → 320/s", "up", Pair(*_BATCHES_32, "per_s")),
    Comparison(2, "the same: latency", "42 → 28 ms", "down", Pair(*_BATCHES_32, "p50_ms")),
    Comparison(2, "single → batched inference, our 4 callers: rate", "85 → 320/s", "up", Pair(*_BATCHES_4, "per_s")),
    Comparison(2, "the same: latency", "42 → 28 ms", "down", Pair(*_BATCHES_4, "p50_ms")),
    Comparison(3, "unbounded → fixed pool of threads: rate", "3,200 → 6,700/s", "up", Pair(*_POOLS, "per_s")),
    Comparison(3, "the same: p99", "420 → 180 ms", "down", Pair(*_POOLS, "p99_ms")),
    Comparison(3, "fixed pool → asynchronous: rate", "6,700 → 9,100/s", "up", Pair(*_ASYNC, "per_s")),
    Comparison(3, "the same: p99", "180 → 110 ms", "down", Pair(*_ASYNC, "p99_ms")),
    Comparison(3, "MQTT, HTTP and gRPC: latency", "48, 63 and 12 ms", "down", "only HTTP has a benchmark"),
    Comparison(
        4, "1 → 16 tasks taken at a time: rate (ours counts additions too)", "850,000 → 1,420,000/s", "up", _TAKEN
    ),
    Comparison(4, "urgent work, without → with preemption: latency", "about 40 % less", "down", _URGENT),
)
DESIGNS: Final = frozenset(
    name for each in COMPARISONS if isinstance(each.ours, Pair) for name in (each.ours.before, each.ours.after)
)
"""The measures that ``make bench ONLY=designs`` runs."""
_HEAD: Final = ("Design", "Comparison", "Its figures", "Ours", "Ours went")
_LEGEND: Final = """\
The designs' figures are quoted and name no hardware, so only the directions are comparable.
Ours are medians, measured in one process. The rates of designs 2 and 3 are requests to a service.
There is no clear difference if the ranges of the two sides' runs overlap.
"""


def designs_section(summaries: Sequence[Summary]) -> str:
    """Format our pairs beside the designs' pairs, with the direction of each."""
    figures = {(each.measure, each.figure.key): each for each in summaries}
    rows = [(str(each.design), each.subject, each.quoted, *_ours(each, figures)) for each in COMPARISONS]
    return f"## The designs' comparisons\n\n{markdown_table(_HEAD, rows)}\n\n{_LEGEND}"


def direction(before: Sequence[float], after: Sequence[float], design_went: str) -> str:
    """Say whether our runs changed in the same direction as a design's figures."""
    if min(len(before), len(after)) < 2:
        return "too few runs to tell"
    rose, fell = min(after) > max(before), max(after) < min(before)
    if not (rose or fell):
        return "no clear difference"
    return "the same way" if design_went == ("up" if rose else "down") else "against the design"


def _ours(comparison: Comparison, figures: dict[tuple[str, str], Summary]) -> tuple[str, str]:
    pair = comparison.ours
    if isinstance(pair, str):
        return f"not measured: {pair}", ""
    before, after = figures.get((pair.before, pair.key)), figures.get((pair.after, pair.key))
    if before is None or after is None:
        return "not measured: the benchmark failed", ""
    return f"{format_value(before)} → {format_value(after)}", direction(before.runs, after.runs, comparison.went)
