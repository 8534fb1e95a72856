"""Format benchmark results as Markdown that is also readable in a terminal."""

from collections.abc import Iterable, Sequence
from typing import Final

from benchmarks.harness.figures import Disk, Summary
from benchmarks.harness.machine import Machine

NOISY_CORES: Final = 0.25
"""The background load, in cores, above which a result is flagged as noisy."""
_MEMORY_FILE_SYSTEMS: Final = frozenset({"tmpfs", "ramfs"})
_SUMMARY_HEAD: Final = ("Case", "Median", "Ratio to baseline")
_DETAIL_HEAD: Final = (
    "Measure",
    "Figure",
    "Median",
    "Range",
    "Ratio to baseline",
    "fdatasync p50 / p99",
    "Background",
    "Calibration",
)
_LEGEND: Final = """\
Ratio: the figure divided by its baseline from the same round, then the median; blank if no baseline was measured.
Background: cores that other processes used. Calibration: CPU time per iteration of a fixed Python loop.
"""


def print_machine(host: Machine) -> None:
    """Print the hardware and software of this run, with a warning if the ledgers are not on a disk."""
    print(f"{host.processor}, {host.cores} cores, {host.memory_gib} GiB, {host.system}")
    print(f"{host.python}, SQLite {host.sqlite}, ledgers on {host.filesystem} ({host.folder})")
    print(f"commit {host.commit}{' with changes' if host.changed else ''}, load average {host.load:.2f}\n")
    if host.filesystem in _MEMORY_FILE_SYSTEMS:
        print("The ledgers are on an in-memory file system and are not durable. Choose a disk with --folder.\n")


def page(summaries: Sequence[Summary], host: Machine, runs: int) -> str:
    """Format the measures: a summary table, whether each target is met, and then every figure in detail."""
    main = [(each.figure.label, format_value(each), _ratio(each)) for each in summaries if not each.figure.detail]
    parts = [
        "# WSAIOS measures\n",
        f"{conditions(host, runs, (each.disk for each in summaries))}\n",
        f"{markdown_table(_SUMMARY_HEAD, main)}\n",
        *_targets(summaries),
        "## Details\n",
        f"{markdown_table(_DETAIL_HEAD, [_details(each) for each in summaries])}\n",
        _LEGEND,
        *noise_warning((each.measure, each.background_cores) for each in summaries),
    ]
    return "\n".join(parts).rstrip() + "\n"


def conditions(host: Machine, runs: int, disks: Iterable[Disk | None]) -> str:
    """Describe the hardware, disk latency and commit of a run in one line."""
    syncs_ms = [disk.p50_ms for disk in disks if disk is not None]
    sync = f", fdatasync p50 {min(syncs_ms):.2f}–{max(syncs_ms):.2f} ms" if syncs_ms else ""
    commit = f"{host.commit[:7]}{' with changes' if host.changed else ''}"
    rounds = f"medians of {runs} rounds" if runs > 1 else "one round"
    return f"{host.processor}, {host.cores} cores, {host.python}{sync}; commit {commit}; {rounds}."


def noise_warning(loads: Iterable[tuple[str, float | None]]) -> list[str]:
    """Return a line that names the results with high background load, or no line if there are none."""
    noisy = dict.fromkeys(name for name, cores in loads if (cores or 0.0) > NOISY_CORES)
    return [f"- Noisy: background load exceeded {NOISY_CORES:g} cores during {', '.join(noisy)}."] if noisy else []


def markdown_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Format a Markdown table with aligned columns."""
    table = [head, *rows]
    widths = [max(len(row[column]) for row in table) for column in range(len(head))]
    lines = [
        "| " + " | ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)) + " |" for row in table
    ]
    lines.insert(1, "|" + "|".join("-" * (width + 2) for width in widths) + "|")
    return "\n".join(lines)


def format_ratio(ratio: float | None) -> str:
    """Format a ratio to about two significant digits (0.38×, 8.4×, 19×), or return "" for None."""
    if ratio is None:
        return ""
    return f"{ratio:,.{0 if ratio >= 10 else 1 if ratio >= 1 else 2}f}×"


def _targets(summaries: Sequence[Summary]) -> list[str]:
    """Return a section with a line for each target that was measured, or nothing if there is none."""
    lines = []
    for summary in summaries:
        figure = summary.figure
        value = summary.median if figure.baseline is None else summary.ratio
        if figure.target is not None and value is not None:
            unit = figure.unit if figure.baseline is None else f"× {figure.baseline.label}"
            measured = f"{_number(value)} {unit}".rstrip()
            lines.append(f"- {summary.measure}, {figure.label}: {measured}; {figure.target.verdict(value)}")
    return ["## Targets\n", *lines, ""] if lines else []


def _details(summary: Summary) -> tuple[str, ...]:
    disk = summary.disk
    return (
        summary.measure,
        summary.figure.label,
        format_value(summary),
        f"{_number(min(summary.runs))} … {_number(max(summary.runs))}",
        _ratio(summary),
        "" if disk is None else f"{disk.p50_ms:.2f} / {disk.p99_ms:.2f} ms",
        "" if summary.background_cores is None else f"{summary.background_cores:.2f}",
        f"{summary.calibration_ns:.0f} ns",
    )


def format_value(summary: Summary) -> str:
    """Format a figure's median with its unit."""
    unit = summary.figure.unit
    return f"{_number(summary.median)}{'' if unit.startswith('/') else ' '}{unit}".rstrip()


def _ratio(summary: Summary) -> str:
    baseline = summary.figure.baseline
    return "" if baseline is None or summary.ratio is None else f"{format_ratio(summary.ratio)} {baseline.label}"


def _number(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
