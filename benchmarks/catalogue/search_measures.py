"""The measures of the samplers that goals use."""

from msgspec.structs import replace

from benchmarks.harness.figures import Baseline, Figure, Measure
from benchmarks.harness.targets import at_least, at_most

_PROBLEMS = {
    "headlines": "headline tests, 10,000 single views",
    "banking77": "Banking77, one ticket a cycle",
    "additive": "three additive parameters of four values",
    "swap": "best and worst swap half-way",
    "weekly": "Banking77 with all rates 30 % lower at weekends",
}
_TPE_TARGETS = {"earned": at_least(1), "best": at_least(0.94)}
"""For the points of "tpe", divided by Optuna's."""
_TEXTBOOK_TARGETS = {"headlines": at_least(0.93), "banking77": at_least(1.07)}
"""For what "thompson" earns, divided by what the textbook's sampler does."""
_EARNED_TARGETS = {"additive": at_least(60), "swap": at_least(65)}


def search_measures(headline_tests: str, *, quick: bool) -> list[Measure]:
    """List the measures. `headline_tests` is the path of a file with real click counts, or empty."""
    seeds, cycles = (1, 40) if quick else (20, 200)
    names = ("random", "bandit") if quick else ("random", "ga", "tpe", "bandit")
    return [
        *(_trials(name, seeds) for name in names),
        *(_few_trials(name, 1 if quick else 100, 24) for name in names),
        *(_drift(name, seeds, cycles) for name in names[1:]),
        *(
            _late_scores(name, seeds, cycles // 2)
            for name in (names[1:] if quick else ("optuna", "thompson", *names[1:]))
        ),
        *(
            _real_scores(problem, sampler, 1 if quick else 100, headline_tests)
            for problem in (["swap"] if quick else _PROBLEMS)
            for sampler in ("textbook", "bandit", "thompson")
        ),
        _cpu_of_long_memory(100 if quick else 1000),
    ]


def _trials(sampler: str, seeds: int) -> Measure:
    baseline = None if sampler == "random" else Baseline("random search", "search.random", "trials")
    title = f"trials to reach 95 % of the best of 800 settings, median of {seeds} seeds: {sampler}"
    size: dict[str, int | str] = {"kind": "trials", "sampler": sampler, "seeds": seeds}
    return Measure(
        f"search.{sampler}",
        "search",
        (Figure("trials", title, "", baseline),),
        size,
        durable=False,
        repeats_itself=True,
    )


def _few_trials(sampler: str, seeds: int, trials: int) -> Measure:
    title = f"true accuracy of the best setting after {trials} noisy trials, mean of {seeds} seeds"
    figures = tuple(Figure(space, f"{title}, {space}: {sampler}", "%") for space in ("numbers", "choices", "mixed"))
    size: dict[str, int | str] = {"kind": "few", "sampler": sampler, "seeds": seeds, "trials": trials}
    return Measure(f"few_trials.{sampler}", "search", figures, size, durable=False, repeats_itself=True)


def _late_scores(sampler: str, seeds: int, cycles: int) -> Measure:
    name = "Optuna's TPE" if sampler == "optuna" else sampler
    titles = {"earned": f"points earned in {cycles} cycles", "best": "points of the best setting"}
    figures = []
    for space in ("numbers", "choices", "mixed"):
        for key, title in titles.items():
            figure = Figure(f"{space}_{key}", f"late scores, {title}, mean of {seeds} seeds, {space}: {name}", "")
            if sampler == "tpe":
                optuna = Baseline("Optuna's TPE", "late_scores.optuna", figure.key)
                figure = replace(figure, baseline=optuna, target=_TPE_TARGETS[key])
            figures.append(figure)
    size: dict[str, int | str] = {"sampler": sampler, "seeds": seeds, "cycles": cycles}
    return Measure(f"late_scores.{sampler}", "late_scores", tuple(figures), size, durable=False, repeats_itself=True)


def _drift(sampler: str, seeds: int, cycles: int) -> Measure:
    figures = (
        Figure("percent", f"last quarter of {cycles} cycles on the setting that became best half-way: {sampler}", "%"),
        Figure("worst", f"the same for the worst of {seeds} seeds", "%", detail=True),
    )
    size: dict[str, int | str] = {"kind": "drift", "sampler": sampler, "seeds": seeds, "cycles": cycles}
    return Measure(f"drift.{sampler}", "search", figures, size, durable=False, repeats_itself=True)


def _real_scores(problem: str, sampler: str, seeds: int, headline_tests: str) -> Measure:
    titles = {"earned": "earned share of the possible gain"}
    if sampler != "textbook":
        titles["named"] = "goals that name the best setting"
        titles["changes"] = "goals that ever notice a change"
        titles["stops"] = "goals that ever reach a target above every rate"
        if problem == "headlines":
            titles["coverage"] = "95 % intervals that hold the true rate"
    origin = "generated " if problem == "headlines" and not headline_tests else ""
    figures = tuple(
        Figure(key, f"{origin}{_PROBLEMS[problem]}, {seeds} seeds, {title}: {sampler}", "%", detail=key != "earned")
        for key, title in titles.items()
    )
    if sampler == "thompson":
        figures = tuple(_with_thompson_target(figure, problem) for figure in figures)
    size: dict[str, int | str] = {
        "problem": problem,
        "sampler": sampler,
        "seeds": seeds,
        "headline_tests": headline_tests,
    }
    return Measure(f"real_scores.{sampler}.{problem}", "real_scores", figures, size, durable=False, repeats_itself=True)


def _with_thompson_target(figure: Figure, problem: str) -> Figure:
    if figure.key == "earned" and problem in _TEXTBOOK_TARGETS:
        textbook = Baseline("the textbook", f"real_scores.textbook.{problem}", figure.key)
        return replace(figure, baseline=textbook, target=_TEXTBOOK_TARGETS[problem])
    has_constant_rates = problem not in {"swap", "weekly"}
    targets = {
        "earned": _EARNED_TARGETS.get(problem),
        "changes": at_most(5) if has_constant_rates else None,
        "stops": at_most(5),
        "coverage": at_least(90),
    }
    return replace(figure, target=targets.get(figure.key))


def _cpu_of_long_memory(cycles: int) -> Measure:
    figures = []
    for work in ("cycle", "report"):
        title = f"CPU time of a {work} with thompson"
        young = Baseline(f"after {cycles:,} cycles", key=f"{work}_young")
        figures.append(Figure(young.key, f"{title} {young.label}", "µs", detail=True))
        figures.append(Figure(f"{work}_old", f"{title} after {10 * cycles:,} cycles", "µs", young, target=at_most(2)))
    return Measure(
        "real_scores.cpu", "real_scores", tuple(figures), {"problem": "cpu", "cycles": cycles}, durable=False
    )
