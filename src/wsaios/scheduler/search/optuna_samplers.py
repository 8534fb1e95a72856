"""The genetic algorithm and TPE, through Optuna. Each call builds a study in memory from the question's estimates."""

import random
import warnings
from collections.abc import Mapping
from typing import Any, Final

import optuna
from optuna.distributions import BaseDistribution, CategoricalDistribution, FloatDistribution, IntDistribution
from optuna.samplers import BaseSampler, NSGAIISampler, TPESampler
from optuna.samplers.nsgaii import PolynomialMutation
from optuna.trial import TrialState

from wsaios.kernel.codec.json_value import same
from wsaios.kernel.goals.estimate import Estimate
from wsaios.kernel.goals.space import Choices, Dimension, Strategy
from wsaios.kernel.ports.search import Question

_STRATEGY: Final = "strategy"
_MUTATION_INDEX: Final = 3.0
"""The distribution index of polynomial mutation. Smaller values make larger steps."""
_MAX_MUTATION: Final = 0.5

with warnings.catch_warnings():
    warnings.simplefilter("ignore", optuna.exceptions.ExperimentalWarning)
    _MUTATION: Final = PolynomialMutation(eta=_MUTATION_INDEX)


def genetic(question: Question, rng: random.Random) -> tuple[str, dict[str, Any]]:
    """Breed one child by tournament selection, uniform crossover and mutation.

    The algorithm is steady-state and elitist: the parents are the best `size` settings so far. A genome has the choice
    of strategy and the parameters of every strategy, including those that it does not choose.
    """
    genes = _genes(question)
    parents = question.estimates[: question.size]
    sampler = NSGAIISampler(
        population_size=len(parents),
        mutation=_MUTATION,
        mutation_prob=min(_MAX_MUTATION, 1 / len(genes)),
        seed=rng.getrandbits(32),
    )
    study = _study(sampler)
    # A parent has values only for its own strategy. Fill in the best known values of the others, or random ones.
    default_genes: dict[str, Any] = {}
    for strategy in question.strategies:
        drawn = {name: dimension.at(rng.random()) for name, dimension in strategy.space.items()}
        best = (estimate.params for estimate in question.estimates if estimate.strategy == strategy.key)
        default_genes |= _encode(strategy, next(best, drawn))
    for number, parent in enumerate(parents):
        genome = default_genes | _genome(question, parent)
        study.add_trial(optuna.trial.create_trial(state=TrialState.RUNNING, params=genome, distributions=genes))
        # This assigns the trial to the first generation, which is possible only while it runs.
        sampler.get_trial_generation(study, study.get_trials(deepcopy=False)[number])
        study.tell(number, parent.reward)
    return _ask(study, question, genes)


def tpe(question: Question, rng: random.Random) -> tuple[str, dict[str, Any]]:
    """Sample one setting with the tree-structured Parzen estimator."""
    genes = _genes(question)
    study = _study(TPESampler(n_startup_trials=0, seed=rng.getrandbits(32)))
    for estimate in sorted(question.estimates, key=lambda estimate: estimate.trials[-1]):
        genome = _genome(question, estimate)
        used = {name: genes[name] for name in genome}
        study.add_trial(optuna.trial.create_trial(params=genome, distributions=used, value=estimate.reward))
    return _ask(study, question, genes)


def _study(sampler: BaseSampler) -> optuna.Study:
    # Optuna logs the creation of every study, and only its global verbosity controls that.
    verbosity = optuna.logging.get_verbosity()
    optuna.logging.set_verbosity(max(verbosity, optuna.logging.WARNING))
    try:
        return optuna.create_study(direction="maximize", sampler=sampler)
    finally:
        optuna.logging.set_verbosity(verbosity)


def _ask(study: optuna.Study, question: Question, genes: dict[str, BaseDistribution]) -> tuple[str, dict[str, Any]]:
    """Sample a genome from the study, and decode it into a strategy's key and its parameters."""
    genome = study.ask(genes).params
    strategy = question.strategies[genome.get(_STRATEGY, 0)]
    params = {}
    for name, dimension in strategy.space.items():
        gene = genome.get(f"{strategy.key}.{name}")
        if gene is None:
            params[name] = dimension.at(0)
        elif isinstance(dimension, Choices) or dimension.step:
            # The gene is an index, and `at` takes a fraction of the dimension. Use the middle of that index's share.
            params[name] = dimension.at((gene + 0.5) / dimension.count)
        else:
            params[name] = int(gene) if dimension.integer else float(gene)
    return strategy.key, params


def _genes(question: Question) -> dict[str, BaseDistribution]:
    """Return a distribution for each parameter that can vary, and one for the choice of strategy if there is one."""
    genes = {
        f"{strategy.key}.{name}": _distribution(dimension)
        for strategy in question.strategies
        for name, dimension in strategy.space.items()
        if dimension.count > 1
    }
    if len(question.strategies) > 1:
        genes[_STRATEGY] = CategoricalDistribution(range(len(question.strategies)))
    return genes


def _distribution(dimension: Dimension) -> BaseDistribution:
    """Return the distribution of a gene. For choices and for a range with a step, the gene is the value's index."""
    if isinstance(dimension, Choices):
        return CategoricalDistribution(range(len(dimension.choices)))
    if dimension.step:
        return IntDistribution(0, int(dimension.count) - 1)
    if dimension.integer:
        return IntDistribution(int(dimension.low), int(dimension.high), log=dimension.log)
    return FloatDistribution(dimension.low, dimension.high, log=dimension.log)


def _genome(question: Question, estimate: Estimate) -> dict[str, Any]:
    index = next(index for index, strategy in enumerate(question.strategies) if strategy.key == estimate.strategy)
    genome = _encode(question.strategies[index], estimate.params)
    return genome | {_STRATEGY: index} if len(question.strategies) > 1 else genome


def _encode(strategy: Strategy, params: Mapping[str, Any]) -> dict[str, Any]:
    genome = {}
    for name, dimension in strategy.space.items():
        gene = params[name]
        if isinstance(dimension, Choices):
            gene = next(index for index, choice in enumerate(dimension.choices) if same(choice, gene))
        elif dimension.step:
            gene = round((gene - dimension.low) / dimension.step)
        if dimension.count > 1:
            genome[f"{strategy.key}.{name}"] = gene
    return genome
