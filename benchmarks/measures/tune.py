"""Compare the search of ``wsaios tune`` with a full grid, on the earlier half of the trace of examples/tune.py."""

from itertools import product
from pathlib import Path
from statistics import median

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from examples.tune import write_trace
from wsaios.cli.simulate.run import trace_of
from wsaios.cli.tune.options import TuneOptions
from wsaios.cli.tune.space import Objective, Space, explore, halves
from wsaios.kernel.policy import Ordering
from wsaios.scheduler.search.standalone import Search
from wsaios.simulation.replay import ReplaySettings


def measure(job: Job) -> Values:
    """Replay every candidate once. Replays are deterministic, so the searches look their trials up."""
    write_trace(path := Path(job.folder, "trace.csv"), job.number("arrivals"))
    options = TuneOptions(trace=str(path))
    trace, _ = halves(trace_of(options))
    space = Space(trace, Ordering(), ReplaySettings(4), range(2, job.number("slots") + 1), {"embed": 8})
    axes = [
        each if isinstance(each, list) else range(each["low"], each["high"] + 1) for each in space.dimensions.values()
    ]
    candidates = {space.candidate(dict(zip(space.dimensions, point, strict=True))) for point in product(*axes)}
    grid = {each: Objective("slowdown").replay(trace, *space.settings(each)) for each in candidates}
    best = min(each.score for each in grid.values())

    def ratio(sampler: str, seed: int) -> float:
        tried = explore(space, Search(space.dimensions, sampler, seed=seed), options.trials, grid.__getitem__)
        return min(each.score for each in tried.values()) / best

    ours, random = ([ratio(name, seed) for seed in range(job.number("seeds"))] for name in (options.sampler, "random"))
    return {"ratio": [median(ours)], "worst": [max(ours)], "random": [median(random)], "points": [len(grid)]}
