"""Validation of a goal's options."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.json_value import bounded, checked
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.expression import Expressions
from wsaios.kernel.goals.goal import VARIABLES, GoalOptions
from wsaios.kernel.goals.space import strategy_of
from wsaios.kernel.retry import LONGEST_WAIT_S
from wsaios.kernel.views import moment

MAX_STRATEGIES: Final = 1000
_STRATEGY_KEYS: Final = ("actions", "workflow", "params")
_HINTS: Final = {
    "confirm": "a number of trials, up to 100",
    "direction": "up or down",
    "sampler": "ga, tpe, bandit or random",
    "budget": "a mapping with seconds, tokens or cost",
    "deadline": "a datetime with a time zone, or a Unix timestamp",
    "strategies": "a list such as [{'actions': ['fetch']}]",
}


def options_of(given: Mapping[str, Any], expressions: Expressions | None) -> GoalOptions:
    """Validate the options of a goal. Without `expressions`, the syntax of the metric is not checked.

    Raises:
        InvalidInput: names the invalid option.
        InvalidExpression: the metric is neither a state key nor valid CEL.
    """
    if unknown := given.keys() - set(GoalOptions.__struct_fields__):
        raise InvalidInput(f"goal {min(unknown)}", f"unknown option; valid: {', '.join(GoalOptions.__struct_fields__)}")
    validated = {name: _validated_json(name, value) for name, value in given.items() if value is not None}
    options = msgspec.convert(validated, GoalOptions)
    if options.target is not None and options.metric is None:
        raise InvalidInput("goal target", "needs a metric")
    if options.confirm and (options.target is None or options.cumulative):
        raise InvalidInput("goal confirm", "needs a target, and a metric that is a score and not cumulative")
    if len(options.strategies) > MAX_STRATEGIES:
        raise InvalidInput("goal strategies", f"may be at most {MAX_STRATEGIES}; use parameters for their variants")
    for number, strategy in enumerate(options.strategies, start=1):
        if unknown := strategy.keys() - set(_STRATEGY_KEYS):
            raise InvalidInput(
                f"strategy {number}", f"unknown key {min(unknown)!r}; valid: {', '.join(_STRATEGY_KEYS)}"
            )
        strategy_of(strategy, f"strategy {number}")
    if options.metric is not None and not options.state_key and expressions is not None:
        for reference in expressions.compile(options.metric).references:
            if reference.path[0] not in VARIABLES:
                reason = f"an expression can read {', '.join(VARIABLES)}; for a state key write state.KEY"
                raise InvalidInput("goal metric", f"{reference.path[0]!r} is unknown: {reason}")
    return options


def _validated_json(name: str, value: object) -> object:
    """Return the JSON form of an option, after checking its type and range."""
    where = f"goal {name}"
    if name == "deadline" and isinstance(value, int | float) and 0 <= value <= LONGEST_WAIT_S:
        value = moment(round(value * 1e6))
    plain = bounded(checked(value.isoformat() if isinstance(value, datetime) else value, where), where)
    try:
        msgspec.convert({name: plain}, GoalOptions)
    except msgspec.ValidationError as error:
        hint = _HINTS.get(name, "")
        raise InvalidInput(where, str(error).removesuffix(f" - at `$.{name}`") + (hint and f"; give {hint}")) from None
    return plain
