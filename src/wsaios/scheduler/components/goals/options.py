"""Validation of a goal's options."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.json_value import bounded, checked
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.expression import Expressions
from wsaios.kernel.goals.goal import DEFAULT_PRIORITY, VARIABLES, GoalOptions
from wsaios.kernel.goals.space import strategy_of
from wsaios.kernel.reports.views import moment
from wsaios.kernel.tasks.retry import LONGEST_WAIT_S
from wsaios.kernel.tasks.task import NAME_LENGTH, PRIORITY_INPUT_MAX

MAX_STRATEGIES: Final = 1000
_STRATEGY_KEYS: Final = ("actions", "workflow", "params")
_NOT_WITH_FEEDBACK: Final = {
    "settle_s": "a cycle does not wait for its score",
    "confirm": "the goal does not wait for the scores of further trials",
    "cumulative": "each cycle has its own score",
}
_NOT_WITH_THOMPSON: Final = {
    "confirm": "it already waits until the best setting's mean is clearly past the target",
    "size": "it has no population",
}
_HINTS: Final = {
    "confirm": "a number of trials, up to 100",
    "direction": "up or down",
    "sampler": "thompson, ga, tpe, bandit or random",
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
        raise InvalidInput(
            "goal target", "needs a metric; to change only the target of a goal that has one, use `update`"
        )
    if options.confirm and (options.target is None or options.cumulative):
        raise InvalidInput("goal confirm", "needs a target, and a metric that is a score and not cumulative")
    _check_strategies(options)
    if options.feedback:
        _check_feedback(options)
    if options.sampler == "thompson":
        _refuse_combined(options, "the sampler thompson", _NOT_WITH_THOMPSON)
    if options.metric is not None and not options.state_key and expressions is not None:
        for reference in expressions.compile(options.metric).references:
            _check_reference(reference.path, options)
    return options


def _check_strategies(options: GoalOptions) -> None:
    if len(options.strategies) > MAX_STRATEGIES:
        raise InvalidInput(
            "goal strategies",
            f"at most {MAX_STRATEGIES} are allowed; merge similar strategies, and vary them with parameters",
        )
    for number, strategy in enumerate(options.strategies, start=1):
        if unknown := strategy.keys() - set(_STRATEGY_KEYS):
            raise InvalidInput(
                f"strategy {number}", f"unknown key {min(unknown)!r}; valid: {', '.join(_STRATEGY_KEYS)}"
            )
        strategy_of(strategy, f"strategy {number}")


def _check_feedback(options: GoalOptions) -> None:
    if not options.feedback_names:
        raise InvalidInput("goal feedback", "needs a metric that reads a reported value, such as feedback.rank")
    if "task_id" in options.feedback_names:
        raise InvalidInput("goal metric", "task_id names the cycle, so a reported value needs another name")
    _refuse_combined(options, "feedback", _NOT_WITH_FEEDBACK)


def _refuse_combined(options: GoalOptions, other: str, reasons: Mapping[str, str]) -> None:
    for name, reason in reasons.items():
        if getattr(options, name):
            raise InvalidInput(f"goal {name}", f"cannot be combined with {other}: {reason}")


def _check_reference(path: tuple[str, ...], options: GoalOptions) -> None:
    """Check that a goal's metric can read the value at this path."""
    variable, *keys = path
    if variable == "feedback":
        if not options.feedback:
            raise InvalidInput("goal metric", "'feedback' is unknown without the option feedback")
        if len(keys) != 1 or keys[0] not in options.feedback_names:
            raise InvalidInput("goal metric", "must read each reported value as feedback.NAME or feedback['NAME']")
    elif variable == "state" and options.feedback:
        reason = "cannot read the state with feedback, which comes later; have an action return the value"
        raise InvalidInput("goal metric", reason)
    elif variable not in VARIABLES:
        reason = f"an expression can read {', '.join(VARIABLES)}; for a state key write state.KEY"
        raise InvalidInput("goal metric", f"{variable!r} is unknown: {reason}")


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


def check_arguments(desc: object, priority: object, cadence_s: object, tenant: object) -> None:
    """Validate the arguments of a goal that are not in `GoalOptions`. Raises `InvalidInput`."""
    for name, text in (("desc", desc), ("tenant", tenant)):
        if not isinstance(text, str) or not text.strip():
            raise InvalidInput(f"goal {name}", f"must be a non-blank string, not {text!r}")
        checked(text, f"goal {name}")
    # A goal's actions run as tasks with its priority and tenant, so the same rules apply.
    if len(str(tenant)) > NAME_LENGTH or not str(tenant).isprintable():
        raise InvalidInput("goal tenant", f"must be 1 to {NAME_LENGTH} printable characters, not {tenant!r:.80}")
    if isinstance(priority, bool) or not isinstance(priority, int):
        raise InvalidInput(
            "goal priority", f"{priority!r} is not an int; larger goes first, and the default is {DEFAULT_PRIORITY}"
        )
    if not -PRIORITY_INPUT_MAX <= priority <= PRIORITY_INPUT_MAX:
        raise InvalidInput(
            "goal priority", f"must be from {-PRIORITY_INPUT_MAX} to {PRIORITY_INPUT_MAX}, like a task's priority"
        )
    if cadence_s is None:
        return
    if isinstance(cadence_s, bool) or not isinstance(cadence_s, (int, float)) or not 0 < cadence_s <= LONGEST_WAIT_S:
        reason = f"must be a number of seconds above 0 and at most {LONGEST_WAIT_S:g}"
        raise InvalidInput("goal cadence_s", reason)
