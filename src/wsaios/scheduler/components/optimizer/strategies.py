"""Selection of the next strategy from a list of templates. A *template* is a dict with a list of actions to run.

Every tenth cycle of a goal without a metric tries a template that has failed, if there is one; see `retry`.
"""

import hashlib
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, TypedDict

import msgspec

from wsaios.kernel.codec.json_value import JsonValue, checked, copied
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.goals import fitness
from wsaios.kernel.goals.cycle import Cycle
from wsaios.kernel.goals.estimate import Estimate
from wsaios.kernel.goals.goal import GoalOptions
from wsaios.kernel.ports.change import Change, Sink

Template = dict[str, JsonValue]

DEFAULT_SIZE: Final = 10
SUCCESS_SHARE: Final = 0.9
_TEMPLATES: Final = "templates"
_MEASURED: Final = "measured:"


class Strategy(TypedDict):
    """A chosen template (`params`) and its fitness, from 0 to 1."""

    params: Template
    fitness: float


class Measurement(msgspec.Struct):
    """The accumulated outcomes of one list of actions.

    Attributes:
        ok: The number of successes.
        fail: The number of failures.
        ok_s: The total duration of the successes.
        told: A sequence number that orders measurements by their latest outcome.
    """

    actions: list[Any]
    ok: int = 0
    fail: int = 0
    ok_s: float = 0.0
    told: int = 0

    @property
    def fitness(self) -> float:
        """0.9 × success rate + 0.1 ÷ (1 + mean seconds per success), so success dominates and speed breaks ties.

        The fitness is 0 without a success, and 0.95 after a single success that took 1 s.
        """
        if not self.ok:
            return 0.0
        return SUCCESS_SHARE * self.ok / (self.ok + self.fail) + (1 - SUCCESS_SHARE) / (1 + self.ok_s / self.ok)


class ParamOptimizer:
    """Chooses a strategy: tries each template once, then picks the one with the best reported outcomes.

    `optimize` and `tell` serve goals without a metric; their outcomes are keyed by a template's list of actions. A goal
    with a metric has its own measurements.

    Args:
        size: For how many removed templates the outcomes are remembered, so that a template that is added back need not
            be tried again. The outcomes of current templates are always kept. `size` is also the default population of
            the genetic algorithm.
        sink: Receives every change.
    """

    component: Final = "optimizer"

    def __init__(self, size: int = DEFAULT_SIZE, *, sink: Sink | None = None) -> None:
        self._size = _checked_size(size)
        self._sink = sink
        self._loaded = False
        self._templates: list[tuple[str, Template]] | None = None
        self._measured: dict[str, Measurement] = {}

    def init(self, templates: Sequence[Mapping[str, object]]) -> None:
        """Replace the templates. Those that remain keep their outcomes.

        Raises:
            InvalidInput: a template is not JSON, or is not a dict with a list of ``actions`` (names or dicts). The
                message names the template.
        """
        self._set_templates(
            [_checked_template(template, f"template {number}") for number, template in enumerate(templates, start=1)]
        )
        self._drop_old_outcomes()

    def optimize(
        self,
        goal: Mapping[str, object],
        state: Mapping[str, object],
        rules_result: Mapping[str, object],
        *,
        feasible: Callable[[Template], bool] | None = None,
    ) -> Strategy | None:
        """Return the strategy to try next as ``{"params": template, "fitness": float}``, without changing any state.

        This is the first feasible template that has no outcome yet (fitness 0) or else the fittest one; the earlier
        template wins a tie. Return None if no template is feasible. Without `feasible`, all templates are. `goal`,
        `state` and `rules_result` do not affect the choice.
        """
        del goal, state, rules_result  # Part of the interface, but one fitness measure serves all goals.
        best: Template | None = None
        best_fitness = 0.0
        for key, template in self._templates or ():
            if feasible is not None and not feasible(_copy(template)):
                continue
            measured = self._measured.get(key)
            if measured is None:
                return {"params": _copy(template), "fitness": 0.0}
            if best is None or measured.fitness > best_fitness:
                best = template
                best_fitness = measured.fitness
        return None if best is None else {"params": _copy(best), "fitness": best_fitness}

    def tell(self, actions: Sequence[object], *, ok: bool, duration_s: float) -> None:
        """Record whether a run of these actions succeeded and how long it took.

        Raises:
            InvalidInput: the duration is negative or not finite, or `actions` is not a non-empty list of actions.
        """
        if not 0 <= duration_s < math.inf:
            raise InvalidInput("duration_s", f"{duration_s!r} is not a finite, non-negative number of seconds")
        names = _checked_actions(actions, "actions")
        self._record_outcome(Measurement(names, int(ok), int(not ok), duration_s if ok else 0.0))
        self._drop_old_outcomes()

    @property
    def size(self) -> int:
        """The default population of the genetic algorithm."""
        return self._size

    def templates(self) -> list[Template]:
        """Return a copy of the templates."""
        return [_copy(template) for _, template in self._templates or ()]

    def retry(self, feasible: Callable[[Template], bool]) -> Template | None:
        """Return a template that has failed before and should get another try, or None.

        Of the feasible templates with at least one failure, this is the one that was tried least recently.
        """
        templates = dict(self._templates or ())
        failed = (templates[key] for key, measured in self._measured.items() if measured.fail and key in templates)
        return next(filter(feasible, map(_copy, failed)), None)

    def estimate(self, cycles: Sequence[Cycle], options: GoalOptions, baseline: float | None) -> list[Estimate]:
        """Compute the reward of each of a goal's cycles, and return an estimate for each setting, best first.

        `cycles` must be ordered oldest first. The rewards are written into them, and recent ones count more.
        """
        return fitness.score(cycles, options, baseline)

    def load(self, facts: Iterable[tuple[str, object]]) -> None:
        """Load stored templates and outcomes from (key, value) pairs.

        The first call merges in the changes made since construction: templates passed to `init` replace the stored
        ones, and outcomes are added up. It sends these to the sink again, superseding the changes sent before. Later
        calls replace everything with `facts`.
        """
        pending = None if self._loaded else self._templates
        outcomes = [] if self._loaded else list(self._measured.values())
        self._loaded = True
        self._restore(facts)
        if pending is not None:
            self._set_templates([template for _, template in pending])
        for outcome in outcomes:
            self._record_outcome(outcome)
        self._drop_old_outcomes()

    def _restore(self, facts: Iterable[tuple[str, object]]) -> None:
        self._templates = None
        measured: list[tuple[str, Measurement]] = []
        for key, value in facts:
            if key == _TEMPLATES:
                self._templates = [_keyed(template) for template in msgspec.convert(value, list[dict[str, Any]])]
            else:
                measured.append((key.removeprefix(_MEASURED), msgspec.convert(value, Measurement)))
        self._measured = dict(sorted(measured, key=lambda row: row[1].told))

    def _set_templates(self, templates: list[Template]) -> None:
        self._templates = [_keyed(template) for template in templates]
        self._emit(_TEMPLATES, list(templates))

    def _record_outcome(self, outcome: Measurement) -> None:
        """Add an outcome to the measurement of its actions, which becomes the last one in `_measured`."""
        key = _key(outcome.actions)
        known = self._measured.pop(key, None) or Measurement(outcome.actions)
        latest = next(reversed(self._measured.values()), known)
        self._measured[key] = Measurement(
            outcome.actions,
            known.ok + outcome.ok,
            known.fail + outcome.fail,
            known.ok_s + outcome.ok_s,
            max(latest.told, known.told) + 1,
        )
        self._emit(_MEASURED + key, msgspec.to_builtins(self._measured[key]))

    def _drop_old_outcomes(self) -> None:
        """Forget the outcomes of removed templates, except those of the `size` most recently tried ones."""
        kept = {key for key, _ in self._templates or ()}
        removed = [key for key in self._measured if key not in kept]
        for key in removed[: -self._size]:
            del self._measured[key]
            self._emit(_MEASURED + key, None)

    def _emit(self, key: str, value: object | None) -> None:
        if self._sink is not None:
            self._sink(Change(self.component, key, value))


def _checked_size(size: object) -> int:
    if isinstance(size, bool) or not isinstance(size, int) or size < 1:
        raise InvalidInput("optimizer size", f"{size!r} is not an int of at least 1")
    return size


def _keyed(template: Template) -> tuple[str, Template]:
    return _key(template["actions"]), template


def _key(actions: JsonValue) -> str:
    # Sort dict keys so that equal actions get the same hash.
    return hashlib.blake2b(msgspec.json.encode(actions, order="sorted"), digest_size=10).hexdigest()


def _copy(template: Template) -> Template:
    return {name: copied(value) for name, value in template.items()}


def _checked_template(template: object, where: str) -> Template:
    plain = checked(template, where)
    if not isinstance(plain, dict) or "actions" not in plain:
        raise InvalidInput(
            where, f"{template!r} is not a dict with a list of actions, such as {{'actions': ['fetch']}}"
        )
    _checked_actions(plain["actions"], f"{where}['actions']")
    return plain


def _checked_actions(actions: object, where: str) -> list[JsonValue]:
    plain = checked(actions, where)
    if not isinstance(plain, list) or not plain:
        raise InvalidInput(where, f"{actions!r} is not a list of at least one action")
    for action in plain:
        if not action or not isinstance(action, (str, dict)):
            raise InvalidInput(where, f"{action!r} is neither an action name nor a dict that describes an action")
    return plain
