"""The measures of the samplers that goals use."""

from benchmarks.harness.figures import Baseline, Figure, Measure


def search_measures(*, quick: bool) -> list[Measure]:
    """List the measures."""
    seeds, cycles = (1, 40) if quick else (20, 200)
    names = ("random", "bandit") if quick else ("random", "ga", "tpe", "bandit")
    return [
        *(_trials(name, seeds) for name in names),
        *(_few_trials(name, 1 if quick else 100, 24) for name in names),
        *(_drift(name, seeds, cycles) for name in names[1:]),
        *(_late_scores(name, seeds, cycles // 2) for name in (names[1:] if quick else ("optuna", *names[1:]))),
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
    figures = tuple(
        Figure(f"{space}_{key}", f"late scores, {title}, mean of {seeds} seeds, {space}: {name}", "")
        for space in ("numbers", "choices", "mixed")
        for key, title in titles.items()
    )
    size: dict[str, int | str] = {"sampler": sampler, "seeds": seeds, "cycles": cycles}
    return Measure(f"late_scores.{sampler}", "late_scores", figures, size, durable=False, repeats_itself=True)


def _drift(sampler: str, seeds: int, cycles: int) -> Measure:
    figures = (
        Figure("percent", f"last quarter of {cycles} cycles on the setting that became best half-way: {sampler}", "%"),
        Figure("worst", f"the same for the worst of {seeds} seeds", "%", detail=True),
    )
    size: dict[str, int | str] = {"kind": "drift", "sampler": sampler, "seeds": seeds, "cycles": cycles}
    return Measure(f"drift.{sampler}", "search", figures, size, durable=False, repeats_itself=True)
