"""Runs the simulations of ``wsaios simulate`` and prints their results."""

import gc
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from wsaios.batches.progress.displays import Progress, progress_for
from wsaios.cli.common.errors import exit_with_error, reporting_errors
from wsaios.cli.flags import flag_spelling
from wsaios.cli.simulate.options import ReplayOptions, SimulateOptions
from wsaios.cli.simulate.settings import RECORDED, lanes_of, orderings_of, setting_of, trace_options
from wsaios.cli.terminal.output import print_json, print_lines, spelled, table
from wsaios.cli.terminal.streams import print_stderr
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import spell
from wsaios.kernel.policy import Mlfq, Ordering
from wsaios.simulation.figures import Result, result
from wsaios.simulation.page import page
from wsaios.simulation.replay import Replay, ReplayResult, ReplaySettings
from wsaios.simulation.trace import Trace, TraceOptions, adjusted

_HEADER: Final = (
    *("policy", "class", "count", "wait-mean", "p50", "p95", "p99", "longest"),
    *("completion-mean", "p50", "p95", "p99", "slowdown", "deadlines", "slo"),
)

_MAX_TURNS: Final = 100_000
"""The number of quanta up to which a trace is replayed with the defaults. Each costs one step of the core."""


def simulate(request: SimulateOptions) -> None:
    """Read the trace, replay it under each policy and print the results."""
    with reporting_errors(as_json=request.as_json):
        if request.out is not None:
            _check_report_path(request.out)
        trace = trace_of(request)
        named = orderings_of(request, request.policy, trace)
        orderings = {name: _feasible(name, policy, trace) for name, policy in named.items()}
        setting = setting_of(request, trace)
        progress = progress_for(quiet=request.as_json)
        try:
            # The trace can hold a million long-lived objects; keep the garbage collector from rescanning them.
            gc.freeze()
            progress.phase("run", len(trace.jobs) * len(orderings))
            runs = list(_runs(setting, trace, orderings, progress))
        finally:
            gc.unfreeze()
            progress.close()
        results = [result(name, trace, run, setting, request.slo_ms) for name, run in zip(orderings, runs, strict=True)]
        try:
            _print_results(request, setting, trace, results)
        finally:
            # Write the report even if standard output cannot be written.
            if request.out is not None:
                _write(request.out, page(trace, setting.all_slots, results, runs))


def _feasible(name: str, ordering: Ordering, trace: Trace) -> Ordering:
    """Lengthen MLFQ quanta that the user did not choose if they are too short for the trace, and say so."""
    if name == RECORDED or "quanta_ms" in name:
        return ordering
    scaled = _with_longer_quanta(ordering, trace)
    if scaled != ordering and isinstance(policy := scaled.policy, Mlfq):
        quanta = ",".join(f"{quantum_ms:.0f}" for quantum_ms in policy.quanta_ms)
        print_stderr(
            f"{name}: the default quanta are too short to replay this trace quickly; using "
            f"mlfq:quanta_ms={quanta}:boost_s={policy.boost_s:g}. Give quanta_ms to choose others."
        )
    return scaled


def _print_results(request: SimulateOptions, setting: ReplaySettings, trace: Trace, results: Sequence[Result]) -> None:
    slots = setting.all_slots
    if request.as_json:
        shown = {"trace": trace.name, "form": trace.form, "slots": slots, "seed": request.seed}
        left_out = [spell(reason, flag_spelling) for reason in trace.left_out]
        details = {"limits": setting.limits, "left_out": left_out, "policies": results}
        print_json({**shown, **msgspec.to_builtins(details, enc_hook=spelled)})
    else:
        print_lines(_lines(trace, slots, results))
        for reason in trace.left_out:
            print_stderr("not replayed: " + reason)


def _runs(
    setting: ReplaySettings, trace: Trace, orderings: dict[str, Ordering], progress: Progress
) -> Iterator[ReplayResult]:
    for number, ordering in enumerate(orderings.values()):
        before = number * len(trace.jobs)

        def advance(done: int, before: int = before) -> None:
            progress.advance(before + done)

        yield Replay(trace, ordering, setting).run(advance)


def trace_of(request: ReplayOptions) -> Trace:
    """Read the trace from its file or ledger, and apply the options that change it."""
    reading = trace_options(request)
    return adjusted(_trace(request, reading), reading)


def _with_longer_quanta(ordering: Ordering, trace: Trace) -> Ordering:
    """Multiply an MLFQ's quanta, and its default boost interval, by a power of ten if the trace needs too many.

    With the default quanta, the replay of such a trace would take minutes.
    """
    policy = ordering.policy
    if not isinstance(policy, Mlfq):
        return ordering
    turns = sum(job.service_us for job in trace.jobs) // policy.quantum_us(len(policy.quanta_ms))
    # Any policy takes a few steps for each request.
    most = max(_MAX_TURNS, 2 * len(trace.jobs))
    if turns <= most:
        return ordering
    factor = 10
    while turns > factor * most:
        factor *= 10
    boost_s = policy.boost_s * factor if policy.boost_s == Mlfq().boost_s else policy.boost_s
    return msgspec.structs.replace(
        ordering, policy=Mlfq(tuple(quantum_ms * factor for quantum_ms in policy.quanta_ms), boost_s)
    )


def _trace(request: ReplayOptions, reading: TraceOptions) -> Trace:
    if request.trace is not None and request.from_ledger is None:
        from wsaios.simulation.trace_files import read_trace
        from wsaios.tables.options import TableOptions

        options = msgspec.convert(request, TableOptions, from_attributes=True)
        options.refuse_blank()
        return read_trace(request.trace, reading, options, request.dates, print_stderr)
    if request.from_ledger is not None and request.trace is None:
        from wsaios.sdk.admin.maintenance import reading_of
        from wsaios.simulation.trace_ledger import ledger_trace

        with reading_of(request.from_ledger) as reads:
            return ledger_trace(reads, request.from_ledger, lanes_of(request))
    raise InvalidInput("TRACE", "give either a trace file or --from-ledger, but not both")


def _check_report_path(path: str) -> None:
    """Reject an unwritable report path before the simulation starts."""
    file = Path(path)
    if file.is_dir():
        raise InvalidInput("--out", f"{path!r} is a folder; name a file in it, such as report.html")
    if not file.parent.is_dir():
        raise InvalidInput("--out", f"there is no folder {file.parent}; create it, or choose another file")
    if not os.access(file if file.exists() else file.parent, os.W_OK):
        raise InvalidInput("--out", f"{path} cannot be written; choose another file")


def _write(path: str, text: str) -> None:
    try:
        Path(path).write_text(text, encoding="utf-8")
    except OSError as error:
        reason = f"{path} cannot be written: {error.strerror}; choose another file"
        # Standard output already holds the results, and with --json it must hold only one object.
        exit_with_error(InvalidInput("--out", reason), as_json=False)


def _lines(trace: Trace, slots: int, results: Sequence[Result]) -> Iterator[str]:
    yield f"{len(trace.jobs):,} requests on {slots:,} slots; times in seconds"
    yield ""
    yield from table(_HEADER, _rows(results))
    yield ""
    header = ("policy", "makespan", "bound", "utilisation", "preemptions", "fairness")
    yield from table(
        header,
        [
            (
                result.policy,
                f"{result.makespan_s:,.3f}",
                f"{result.bound_s:,.3f}",
                f"{result.utilisation:.1%}",
                result.preemptions,
                f"{result.fairness:.3f}",
            )
            for result in results
        ],
    )


def _rows(results: Sequence[Result]) -> Iterator[tuple[object, ...]]:
    for of_policy in results:
        for row in of_policy.classes:
            wait = row.wait_s
            done = row.completion_s
            times = (wait.mean, wait.p50, wait.p95, wait.p99, wait.longest, done.mean, done.p50, done.p95, done.p99)
            yield (
                of_policy.policy,
                row.grade,
                row.count,
                *(f"{number:,.3f}" for number in times),
                f"{row.slowdown.mean:,.2f}",
                f"{row.deadlines_met:,} of {row.deadlines:,}" if row.deadlines else "-",
                "-" if row.within_slo is None else f"{row.within_slo / row.count:.1%}",
            )
