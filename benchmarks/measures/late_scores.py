"""Compare a goal whose scores come late with Optuna's TPE, which is told each score just as late.

The figures are points on a scale from 0, for settings that are drawn at random, to 100, for the optimum.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from random import Random
from statistics import fmean
from typing import Any

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from benchmarks.measures.search import NOISY_SPACES, distance_from_best
from wsaios import GoalQueue, ParamOptimizer, StateStore
from wsaios.kernel.goals.cycle import Cycle
from wsaios.kernel.goals.goal import Progress
from wsaios.kernel.goals.space import strategy_of
from wsaios.kernel.ports.ledger import Commit
from wsaios.kernel.ports.search import Question
from wsaios.scheduler.core.goals.metric import Metric
from wsaios.scheduler.core.goals.tracked import TrackedGoal
from wsaios.scheduler.expressions import Cel
from wsaios.scheduler.search.suggest import suggest

DELAY = 10
"""How many further cycles run before a cycle's score arrives."""
NOISE_POINTS = 20
Params = dict[str, Any]


class Problem:
    """Three parameters, each of which takes off points by its distance from a best value that the seed chooses."""

    def __init__(self, space: dict[str, Any], seed: int) -> None:
        self.space = space
        self.strategy = {"actions": ["publish"], "params": space}
        self._rng = Random(seed)
        self._distances = {name: distance_from_best(values, self._rng) for name, values in space.items()}
        dimensions = strategy_of(self.strategy, "strategy").space
        self._chance = sum(
            fmean(distance(dimensions[name].at((step + 0.5) / 400)) for step in range(400))
            for name, distance in self._distances.items()
        )

    def points(self, params: Params) -> float:
        """Return the true value of a setting."""
        return 100 * (1 - sum(distance(params[name]) for name, distance in self._distances.items()) / self._chance)

    def score(self, params: Params) -> float:
        """Return one noisy measurement of a setting."""
        return self._rng.gauss(self.points(params), NOISE_POINTS)


Search = Callable[[Problem, int, int], tuple[list[Params], Params]]
"""Takes a problem, a seed and a number of cycles. Returns the settings that ran, and the one that it names best."""


def measure(job: Job) -> Values:
    """Return, for each problem, the mean points of all cycles and those of the setting that is named best."""
    sampler = job.string("sampler")
    search: Search = search_with_optuna if sampler == "optuna" else partial(search_with_goal, sampler)
    values: Values = {}
    for name, space in NOISY_SPACES.items():
        earned = []
        best = []
        for seed in range(job.number("seeds")):
            problem = Problem(space, seed)
            tried, chosen = search(problem, seed, job.number("cycles"))
            earned.append(fmean(map(problem.points, tried)))
            best.append(problem.points(chosen))
        values |= {f"{name}_earned": [fmean(earned)], f"{name}_best": [fmean(best)]}
    return values


def search_with_goal(sampler: str, problem: Problem, seed: int, count: int) -> tuple[list[Params], Params]:
    """Drive the scheduler's sampler and its record of a goal directly, because a scheduler takes no seed."""
    queue = GoalQueue()
    queue.add("Points", metric="feedback.points", feedback=True, sampler=sampler, strategies=[problem.strategy])
    (goal,) = queue.open()
    tracked = TrackedGoal(goal, Progress(), Metric(goal.options, StateStore(), Cel()))
    optimizer = ParamOptimizer()
    # With the problem's seed, the first random setting would be the optimum.
    rng = Random(f"search {seed}")
    cycles = []
    for _ in range(count):
        question = Question(
            tracked.strategies,
            tracked.estimates,
            goal.options.sampler,
            optimizer.size,
            awaited=tracked.memory.awaited(),
        )
        chosen = suggest(question, rng)
        cycles.append(Cycle(strategy=chosen.strategy, actions=["publish"], params=chosen.params, feedback={}))
        tracked.record(cycles[-1], optimizer, Commit(0, 0, 0))
        if len(cycles) > DELAY:
            scored = cycles[-DELAY - 1]
            scored.value = problem.score(scored.params)
            tracked.revise([scored], optimizer, Commit(0, 0, 0))
    assert tracked.progress.best is not None
    return [cycle.params for cycle in cycles], tracked.progress.best["params"]


def search_with_optuna(problem: Problem, seed: int, count: int) -> tuple[list[Params], Params]:
    """Use `ask` and `tell` of a study, with the default settings of its TPE."""
    import optuna  # noqa: PLC0415  # the quick run does without it

    optuna.logging.set_verbosity(optuna.logging.WARNING)
    study = optuna.create_study(direction="maximize", sampler=optuna.samplers.TPESampler(seed=seed))
    unscored: deque[optuna.Trial] = deque()
    for _ in range(count):
        trial = study.ask()
        for name, values in problem.space.items():
            if isinstance(values, list):
                trial.suggest_categorical(name, values)
            elif isinstance(values["low"], int):
                trial.suggest_int(name, **values)
            else:
                trial.suggest_float(name, **values)
        unscored.append(trial)
        if len(unscored) > DELAY:
            scored = unscored.popleft()
            study.tell(scored, problem.score(scored.params))
    return [trial.params for trial in study.trials], study.best_params
