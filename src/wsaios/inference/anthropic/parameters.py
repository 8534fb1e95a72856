"""Fit the thinking, the effort and the sampling parameters of a request to the rules of its model.

`reasoning_effort` becomes the nearest effort that the model has, or a thinking budget on older models. ``none`` turns
thinking off, or selects the lowest effort if the model always thinks. A budget and adaptive thinking stand in for each
other. A sampling parameter that the model would reject is left out if it is 1, and otherwise refused.
"""

from typing import Any, Final

from wsaios.inference.anthropic.rules import Rules
from wsaios.inference.errors import InvalidRequest

_BUDGETS: Final = {"minimal": 1024, "low": 2048, "medium": 8192, "high": 16_384, "xhigh": 24_576, "max": 24_576}
"""The thinking tokens that stand for each effort."""
_NEAREST_EFFORTS: Final = {"minimal": ("low",), "xhigh": ("max", "high"), "max": ("high",)}
_OFF: Final = ("disabled", "between_tools")
_MIN_TOP_P_WHILE_THINKING: Final = 0.95
NEUTRAL_SAMPLING: Final = {"temperature": 1, "top_p": 1, "top_k": None}


def thinks(request: dict[str, Any], rules: Rules) -> bool:
    """Return whether the model thinks before it answers this request."""
    return request.get("thinking", {}).get("type", rules.thinking[0]) not in _OFF


def fit_thinking(request: dict[str, Any], effort: str | None, model: str, rules: Rules) -> None:
    """Set ``thinking`` and ``output_config.effort`` in the form that the model accepts. Raises `InvalidRequest`."""
    off_type = next((kind for kind in _OFF if kind in rules.thinking), None)
    if effort == "none":
        # A model that cannot stop thinking gets the lowest effort instead.
        effort = None if off_type else "low"
        if off_type and thinks({}, rules):
            request.setdefault("thinking", {"type": off_type})
    if effort is not None and effort not in _BUDGETS:
        raise InvalidRequest(f"'reasoning_effort' must be none, {', '.join(_BUDGETS)}, but is {effort!r:.40}")

    given = request.get("thinking", {})
    kind = given.get("type")
    lacks_kind = bool(kind) and kind not in rules.thinking
    effort_needs_budget = bool(effort) and not kind and not rules.efforts
    if lacks_kind and kind in _OFF and off_type:
        request["thinking"] = given | {"type": off_type}
    elif lacks_kind and kind == "enabled" and "adaptive" in rules.thinking:
        without_budget = {name: setting for name, setting in given.items() if name != "budget_tokens"}
        request["thinking"] = without_budget | {"type": "adaptive"}
        effort = effort or _effort_for(given["budget_tokens"])
    elif (lacks_kind and kind == "adaptive") or effort_needs_budget:
        _think_with_budget(request, effort, model, rules)
    elif lacks_kind:
        raise InvalidRequest(f"{model} has no 'thinking' of the type {kind!r:.40}; use 'reasoning_effort'")

    if effort and rules.efforts:
        _set_effort(request, effort, model, rules)


def _effort_for(budget_tokens: int) -> str:
    """Return the lowest effort that stands for at least this many thinking tokens."""
    return next((effort for effort, tokens in _BUDGETS.items() if budget_tokens <= tokens), "max")


def _set_effort(request: dict[str, Any], effort: str, model: str, rules: Rules) -> None:
    """Set ``output_config.effort`` to the nearest level that the model has."""
    candidates = (effort, *_NEAREST_EFFORTS.get(effort, ()))
    level = next(candidate for candidate in candidates if candidate in rules.efforts)
    if rules.top_effort_needs_thinking and level in {"xhigh", "max"} and not thinks(request, rules):
        raise InvalidRequest(f"{model} takes the effort {level!r} only with 'thinking'")
    request["output_config"] = request.get("output_config", {}) | {"effort": level}


def _think_with_budget(request: dict[str, Any], effort: str | None, model: str, rules: Rules) -> None:
    budget = _budget(request, effort, model, rules)
    request["thinking"] = request.get("thinking", {}) | {"type": "enabled", "budget_tokens": budget}


def _budget(request: dict[str, Any], effort: str | None, model: str, rules: Rules) -> int:
    """Return the budget for an effort. It leaves half of a token limit for the answer, if it can."""
    budget = _BUDGETS[effort or "medium"]
    least = _BUDGETS["minimal"]
    limit = request.get("max_tokens")
    name = "reasoning_effort" if effort else "thinking"
    if "enabled" not in rules.thinking:
        raise InvalidRequest(f"{model} cannot think, so it takes no {name!r}")
    if limit is not None and limit <= least:
        raise InvalidRequest(f"with {name!r}, {model} needs a 'max_tokens' above {least:,}")
    return budget if limit is None else max(least, min(budget, limit // 2))


def fit_sampling(request: dict[str, Any], model: str, rules: Rules) -> None:
    """Drop sampling parameters that ask for nothing and would be refused. Raises `InvalidRequest` for the others."""
    thinking = thinks(request, rules)
    both = {"temperature", "top_p"} <= request.keys()
    if rules.sampling == "none" or thinking or (both and rules.sampling == "one"):
        for name in [name for name, neutral in NEUTRAL_SAMPLING.items() if request.get(name) == neutral]:
            request.pop(name, None)
    for name in (name for name in NEUTRAL_SAMPLING if name in request):
        if rules.sampling == "none":
            raise InvalidRequest(f"{model} has no parameter {name!r}; leave it out")
        if thinking and not (name == "top_p" and request[name] >= _MIN_TOP_P_WHILE_THINKING):
            raise InvalidRequest(f"{model} does not take this {name!r} together with 'thinking' or 'reasoning_effort'")
    if rules.sampling == "one" and {"temperature", "top_p"} <= request.keys():
        raise InvalidRequest(f"{model} takes either 'temperature' or 'top_p', but not both")
    if request.get("temperature", 0) > 1:
        raise InvalidRequest(f"{model} takes a 'temperature' of at most 1")
