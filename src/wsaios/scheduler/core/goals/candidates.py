"""The strategies that a goal may try now, and why the others are left out."""

from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from itertools import product
from typing import Any

from msgspec.structs import replace

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.goals.goal import Best
from wsaios.kernel.goals.space import Choices, Dimension, Strategy, strategy_of
from wsaios.kernel.ports.rules import Narrowing, Verdict
from wsaios.kernel.tasks.task import HandlerSpec
from wsaios.scheduler.core.goals.arguments import Binder, takes
from wsaios.scheduler.core.triggers.plans import PlanCache


class Candidates:
    """Checks strategies against the registered handlers, the published workflows and the verdict of the rules.

    The *verdict* is what the rules say about one goal: they may propose, forbid or rank actions, and *narrow* a
    parameter to fewer values.

    Attributes:
        feasible: The strategies that passed, with narrowed parameters, highest rank first.
        notes: What the rules did, and why each other strategy was left out.
        mistakes: Those of the notes that a user must correct, such as an unknown action.
    """

    def __init__(self, handlers: Mapping[str, HandlerSpec], plans: PlanCache, binder: Binder, verdict: Verdict) -> None:
        self._handlers = handlers
        self._plans = plans
        self._binder = binder
        self.verdict = verdict
        self.feasible: list[Strategy] = []
        self.mistakes = [f"rule {rule} cannot be evaluated: {why}" for rule, why in verdict.errors.items()]
        self.notes = [*self.mistakes]

    def add(self, strategy: Strategy, *, own: bool) -> None:
        """Add a strategy to `feasible` if it passes the checks. Otherwise note why it does not.

        `own` is True for one of the goal's own strategies. Only then is a parameter that no action takes a mistake.
        """
        if any(other.key == strategy.key for other in self.feasible):
            return
        if mistake := self._mistake(strategy, own=own):
            self.reject(f"{strategy.name}: {mistake}")
        elif obstacle := self._obstacle(strategy):
            self.notes.append(f"{strategy.name}: {obstacle}")
        else:
            self._narrow(strategy)

    def reject(self, mistake: str) -> None:
        """Record that a strategy was left out for a reason that the user must correct."""
        self.notes.append(mistake)
        self.mistakes.append(mistake)

    def add_templates(self, templates: Sequence[Mapping[str, Any]], *, searched: bool) -> dict[str, Mapping[str, Any]]:
        """Check the optimizer's templates as strategies, and return them by strategy key."""
        by_key: dict[str, Mapping[str, Any]] = {}
        for number, template in enumerate(templates, start=1):
            try:
                strategy = template_strategy(template, f"template {number}", searched=searched)
            except InvalidInput as error:
                self.reject(str(error))
            else:
                by_key[strategy.key] = template
                self.add(strategy, own=False)
        return by_key

    def add_proposed(self) -> None:
        """Offer each registered action that the rules propose as a strategy."""
        for action in self.verdict.proposed:
            # An `implicit` handler is registered only because a workflow or a trigger names it.
            if action in self._handlers and not self._handlers[action].implicit:
                self.notes.append(f"the rules propose {action}")
                self.add(strategy_of({"actions": [action]}, action), own=False)

    def rank(self) -> None:
        """Sort the feasible strategies by the sum of the ranks of their actions."""
        ranks = self.verdict.ranks
        self.notes += [f"the rules rank {action} at {rank:g}" for action, rank in ranks.items()]
        self.feasible.sort(
            key=lambda strategy: -sum(ranks.get(name, 0) for name in strategy.actions or [strategy.workflow])
        )

    def _mistake(self, strategy: Strategy, *, own: bool) -> str:
        """Return what is wrong with a strategy's definition, or an empty string."""
        if strategy.workflow:
            return self._plans.flaw(strategy.workflow)
        for action in strategy.actions:
            if action not in self._handlers:
                close = get_close_matches(action, self._handlers, 1)
                return f"no handler {action!r} is registered" + (f"; did you mean {close[0]!r}?" if close else "")
        specs = [self._handlers[action] for action in strategy.actions]
        unused = [name for name in strategy.space if own and not any(takes(spec, name) for spec in specs)]
        if unused:
            return f"no action takes the parameter {unused[0]!r}"
        return self._missing_arguments(strategy) if own else ""

    def _obstacle(self, strategy: Strategy) -> str:
        """Return why a valid strategy cannot run now, or an empty string."""
        return _prohibition(strategy.actions or [strategy.workflow], self.verdict) or self._missing_arguments(strategy)

    def _missing_arguments(self, strategy: Strategy) -> str:
        """Return which action of a strategy has no value for an argument, or an empty string."""
        for index, action in enumerate(strategy.actions):
            if names := self._binder.lacking(self._handlers[action], strategy.space, first=not index):
                return f"{action} has no value for {', '.join(names)}"
        return ""

    def _narrow(self, strategy: Strategy) -> None:
        """Add a strategy with only the values of its parameters that the rules allow, unless they allow none."""
        space = dict(strategy.space)
        for name in sorted(space.keys() & self.verdict.narrowed.keys()):
            narrowed = _narrowed(space[name], self.verdict.narrowed[name])
            if narrowed is None:
                self.notes.append(f"{strategy.name}: the rules leave no value for {name}")
                return
            if narrowed != space[name]:
                if isinstance(narrowed, Choices):
                    shown = f"{narrowed.choices}"
                else:
                    shown = f"{narrowed.low:g} … {narrowed.high:g}"
                self.notes.append(f"{strategy.name}: the rules narrow {name} to {shown:.200}")
            space[name] = narrowed
        self.feasible.append(replace(strategy, space=space))


def template_strategy(template: Mapping[str, Any], where: str, *, searched: bool) -> Strategy:
    """Return one of the optimizer's templates as a strategy. Raises as `strategy_of`.

    If `searched` is False, each parameter is taken as a constant, even one that looks like a range of values.
    """
    params = template["params"] if isinstance(template.get("params"), dict) else {}
    if not searched:
        params = {name: [value] for name, value in params.items()}
    return strategy_of({"actions": template["actions"], "params": params}, where)


def has_ranges(template: Mapping[str, Any]) -> bool:
    """Return whether a template has a parameter that is written as a range or as `choices`."""
    params = template.get("params")
    values = params.values() if isinstance(params, dict) else ()
    return any(isinstance(param, dict) and (param.keys() >= {"low", "high"} or "choices" in param) for param in values)


def exclusion(setting: Best, verdict: Verdict) -> str:
    """Return why the rules exclude a setting, or an empty string if they allow it."""
    for name, value in setting["params"].items():
        if name in verdict.narrowed and _narrowed(Choices([value]), verdict.narrowed[name]) is None:
            return f"the rules narrow {name} to other values"
    return _prohibition(setting["actions"] or [setting["workflow"]], verdict)


def restrictions(strategies: Sequence[Strategy], effects: Mapping[str, Verdict]) -> list[str]:
    """Describe the actions and values that the rules take from these strategies. `effects` has a verdict by rule."""
    notes = []
    for (rule, verdict), strategy in product(effects.items(), strategies):
        if prohibition := _prohibition(strategy.actions or [strategy.workflow], verdict):
            notes.append(prohibition)
        for name, dimension in strategy.space.items():
            if name in verdict.narrowed and _narrowed(dimension, verdict.narrowed[name]) != dimension:
                notes.append(f"rule {rule} narrows {name}")
    return list(dict.fromkeys(notes))


def _prohibition(names: Sequence[str], verdict: Verdict) -> str:
    for name in names:
        if name in verdict.forbidden:
            return f"rule {verdict.forbidden[name]} forbids {name}"
    return ""


def _narrowed(dimension: Dimension, narrowing: Narrowing) -> Dimension | None:
    """Return the values of a parameter that a rule allows, or None if there are none."""

    def in_bounds(value: Any) -> bool:
        if not isinstance(value, int | float):
            return narrowing.low is None and narrowing.high is None
        return (narrowing.low is None or value >= narrowing.low) and (narrowing.high is None or value <= narrowing.high)

    if isinstance(dimension, Choices):
        values = [choice for choice in dimension.choices if narrowing.choices is None or choice in narrowing.choices]
    elif narrowing.choices is not None:
        values = [choice for choice in narrowing.choices if dimension.holds(choice)]
    else:
        return dimension.within(narrowing.low, narrowing.high)
    values = [choice for choice in values if in_bounds(choice)]
    return Choices(values) if values else None
