"""Runs the search of ``wsaios tune`` and prints its result."""

from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import count
from typing import cast

import msgspec

from wsaios.batches.progress.displays import progress_for
from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.flags import flag_spelling
from wsaios.cli.simulate.run import trace_of
from wsaios.cli.simulate.settings import RECORDED, batch_sizes_of, orderings_of, setting_of
from wsaios.cli.terminal.output import print_json, print_lines, printable, table
from wsaios.cli.terminal.streams import print_stderr
from wsaios.cli.tune.options import TuneOptions
from wsaios.cli.tune.space import MEASURES, Candidate, Objective, Outcome, Space, explore, halves
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.goals.goal import SamplerName
from wsaios.kernel.message import spell
from wsaios.scheduler.search.standalone import Search
from wsaios.simulation.figures import ALL
from wsaios.simulation.replay import LANE, ReplaySettings
from wsaios.simulation.trace import Trace


class _Comparison(msgspec.Struct, frozen=True):
    """The current and the tuned settings on one half of the trace. `gain` is the fraction by which the score falls."""

    current: Outcome
    tuned: Outcome
    gain: float


class _Report(msgspec.Struct, frozen=True):
    """The result. `best` is the best candidate on the earlier half, and is `recommended` if it gains on both."""

    objective: Objective
    trials: int
    best: Candidate
    recommended: bool
    earlier: _Comparison
    later: _Comparison
    left_out: list[str]


def tune(request: TuneOptions) -> None:
    """Search on the earlier half of the trace, check the winner on the later half and print both."""
    with reporting_errors(as_json=request.as_json):
        trace = trace_of(request)
        earlier, later = halves(trace)
        objective = _objective(request, (earlier, later))
        setting = setting_of(request, trace)
        policy = request.policy or (RECORDED if trace.ordering else "priority")
        ordering, *others = orderings_of(request, policy, trace).values()
        if others:
            raise InvalidInput("--policy", "name only the current policy; the search tries the others")
        slots = _slots(request, setting)
        sizes = batch_sizes_of("--max-batch-size", request.max_batch_size, trace)
        space = Space(earlier, ordering, setting, slots, sizes)
        search = Search(space.dimensions, cast("SamplerName", request.sampler), seed=request.seed)
        progress = progress_for(quiet=request.as_json)
        done = count(1)

        def replay(candidate: Candidate) -> Outcome:
            outcome = objective.replay(earlier, *space.settings(candidate))
            progress.advance(next(done) * len(earlier.jobs))
            return outcome

        def compare(half: Trace, candidate: Candidate) -> _Comparison:
            current = objective.replay(half, ordering, setting)
            tuned = objective.replay(half, *space.settings(candidate))
            return _Comparison(current, tuned, 1 - tuned.score / current.score)

        with closing(progress):
            progress.phase("run", request.trials * len(earlier.jobs))
            tried = explore(space, search, request.trials, replay)
        best = min(tried, key=lambda setting: tried[setting].score)
        first = compare(earlier, best)
        second = compare(later, best)
        left_out = [spell(reason, flag_spelling) for reason in trace.left_out]
        report = _Report(objective, len(tried), best, min(first.gain, second.gain) > 0, first, second, left_out)
        if request.as_json:
            print_json(report)
            return
        print_lines(_lines(report, setting, slots))
        for reason in trace.left_out:
            print_stderr("not replayed: " + reason)


def _objective(request: TuneOptions, parts: Sequence[Trace]) -> Objective:
    if request.minimize not in MEASURES:
        raise InvalidInput("--minimize", f"must be one of {', '.join(MEASURES)}, not {request.minimize!r:.80}")
    if not request.slot_price >= 0:
        raise InvalidInput("--slot-price", "must be a number")
    for half in parts:
        jobs = [job for job in half.jobs if request.grade in {ALL, job.grade}]
        if not jobs:
            known = listed(sorted({job.grade for job in half.jobs}))
            raise InvalidInput("--class", f"one half of the trace has no class {request.grade!r:.80}, only {known}")
        if request.minimize == "missed" and all(job.deadline_us is None for job in jobs):
            raise InvalidInput("--minimize", "one half of the trace has no deadlines; set them with --deadline")
    return Objective(request.minimize, request.grade, request.slot_price)


def _slots(request: TuneOptions, setting: ReplaySettings) -> range:
    """Return the slot counts to try in the default lane. One slot always stays unreserved."""
    needed = sum(setting.reserved.get(LANE, {}).values()) + 1
    high = request.max_slots or max(2 * setting.slots, request.min_slots or 1)
    low = max(request.min_slots or min(setting.slots // 2, high), needed)
    if low > high:
        raise InvalidInput("--max-slots", f"must be at least {low:,}, because of --min-slots or --reserve")
    return range(low, high + 1)


def _lines(report: _Report, setting: ReplaySettings, slots: range) -> Iterator[str]:
    objective = report.objective
    best = report.best
    later = report.later
    name = printable(objective.measure if objective.grade == ALL else f"{objective.measure} of {objective.grade}")
    yield (
        f"{report.trials:,} trials on the earlier {report.earlier.current.classes[0].count:,} requests, with "
        f"{slots[0]:,} to {slots[-1]:,} slots; score = {name} × slots^{objective.slot_price:g}"
    )
    yield ""
    yield "Set:" if report.recommended else "Keep the current settings. The best trial does not gain on both halves:"
    yield f"  wsaios policy {' --set '.join((best.policy, *best.parameters))}"
    yield f"  slots: {best.slots:,} (now {setting.slots:,})"
    for handler, rows in best.batch_sizes:
        yield f"  batch_size of {printable(handler)}: {rows:,} (now {setting.batch_sizes.get(handler, 1):,})"
    yield ""
    yield f"On the later {later.current.classes[0].count:,} requests, which it did not tune on (times in seconds):"
    figures = [
        (
            label,
            of_class.grade,
            *(_number(measure(of_class)) for measure in MEASURES.values()),
            _number(of_class.wait_s.longest),
        )
        for pair in zip(later.current.classes, later.tuned.classes, strict=True)
        for label, of_class in zip(("current", "tuned"), pair, strict=True)
    ]
    yield from table(("settings", "class", *MEASURES, "longest-wait"), figures)
    yield ""
    yield f"{name}: {_number(later.current.measure)} → {_number(later.tuned.measure)}"
    yield f"gain in score: {later.gain:.1%} on the later half, {report.earlier.gain:.1%} on the earlier half"


def _number(value: float) -> str:
    return f"{value:,}" if isinstance(value, int) else f"{value:,.3f}"
