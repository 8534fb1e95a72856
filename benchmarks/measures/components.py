"""Measure how the CPU time of the state, the relations and the rules depends on their size, without a ledger."""

import random
import time
from collections.abc import Callable
from itertools import count

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from wsaios import RelationStore, RuleEngine, StateStore

_ROUNDS = 5
_CALLS = 20_000
_LINKS_EACH = 4
Round = Callable[[], float]
"""Runs some calls and returns the CPU time of one, in µs."""


def measure(job: Job) -> Values:
    """Alternate between the case and its baseline, so that a change in the machine's load affects both."""
    component = job.string("component")
    if component == "rules":
        case, baseline = _rules(job.number("rules"))
    else:
        build = _state if component == "state" else _relations
        case, baseline = build(job.number("many")), build(job.number("few"))
    pairs = [(case(), baseline()) for _ in range(_ROUNDS)]
    return {"ratio": [one / other for one, other in pairs], "cpu_us": [one for one, _ in pairs]}


def _timed(call: Callable[[str], object], names: list[str]) -> float:
    begun = time.process_time()
    for name in names:
        call(name)
    return (time.process_time() - begun) * 1e6 / len(names)


def _random_names(prefix: str, n: int, rng: random.Random, calls: int = _CALLS) -> list[str]:
    return [f"{prefix}{rng.randrange(n)}" for _ in range(calls)]


def _state(n: int) -> Round:
    """Set random keys, all below one parent, to new values."""
    state, rng, values = StateStore(sink=lambda _: None), random.Random(1), count(1)
    state.load((f"pages.p{number}", {"value": 0}) for number in range(n))
    return lambda: _timed(lambda key: state.set(key, next(values)), _random_names("pages.p", n, rng))


def _relations(n: int) -> Round:
    """Query random entities of a graph with `n` random links, four from each entity."""
    relations, rng, entities = RelationStore(), random.Random(1), n // _LINKS_EACH
    for number in range(entities):
        relations.add_entity(f"e{number}", "page")
    for number in range(n):
        relations.add_link(f"e{number % entities}", f"e{rng.randrange(entities)}", "links_to")
    return lambda: _timed(relations.query, _random_names("e", entities, rng))


def _rules(n: int) -> tuple[Round, Round]:
    """Ask for a verdict after one key changed, and for a goal without cached results. About half of the rules fire."""
    rules, state, relations, rng = RuleEngine(), StateStore(), RelationStore(), random.Random(1)
    for number in range(n):
        state.set(f"load.k{number}", rng.random())
        rules.add(f"r{number}", when=f"state.load.k{number} > 0.5 && goal.priority > 1", then={"forbid": f"a{number}"})

    def advise(key: str, *, afresh: bool) -> None:
        state.set(key, rng.random())
        if afresh:
            rules.forget("goal")
        rules.advise({"id": "goal", "priority": 5}, [], state, relations)

    advise("load.k0", afresh=True)
    return (
        lambda: _timed(lambda key: advise(key, afresh=False), _random_names("load.k", n, rng, 200)),
        lambda: _timed(lambda key: advise(key, afresh=True), _random_names("load.k", n, rng, 3)),
    )
