"""Combine the rules that fired for a goal into a verdict on what the goal may try next.

A rule *fires* while its condition is true. The verdict says which actions are proposed, forbidden or preferred, how the
ranges of parameters are narrowed, and which events to emit.
"""

from collections.abc import Container, Iterable, Mapping, Sequence

import msgspec

from wsaios.kernel.ports.rules import Narrowing, Verdict
from wsaios.scheduler.components.rules.rule import BUILT_IN, Rule


def verdict_of(
    fired: Iterable[Rule], built_in: Sequence[str], fired_before: Container[str], errors: Mapping[str, str]
) -> Verdict:
    """Combine the effects of the user's rules that `fired` with the actions that the `built_in` rules propose.

    `fired_before` names the rules that fired in the goal's previous decision. They emit no event, because a rule emits
    its event when it begins to fire, and not in every cycle. `errors` says, by rule, why a condition failed.
    """
    verdict = Verdict(proposed=list(built_in), fired=[BUILT_IN + action for action in built_in], errors=dict(errors))
    for rule in fired:
        verdict.fired.append(rule.name)
        verdict.proposed.extend(rule.propose)
        for action in rule.forbid:
            verdict.forbidden.setdefault(action, rule.name)
        for action, rank in rule.rank.items():
            verdict.ranks[action] = verdict.ranks.get(action, 0.0) + rank
        for parameter, narrowing in rule.narrow.items():
            known = verdict.narrowed.get(parameter)
            verdict.narrowed[parameter] = narrowing if known is None else _intersection(known, narrowing)
        if rule.emit is not None and rule.name not in fired_before:
            verdict.events.append(rule.emit)
    allowed = [action for action in dict.fromkeys(verdict.proposed) if action not in verdict.forbidden]
    return msgspec.structs.replace(verdict, proposed=allowed)


def _intersection(one: Narrowing, other: Narrowing) -> Narrowing:
    """Return the narrowing of a parameter that allows only the values that both allow."""
    low = max((bound for bound in (one.low, other.low) if bound is not None), default=None)
    high = min((bound for bound in (one.high, other.high) if bound is not None), default=None)
    if one.choices is None or other.choices is None:
        return Narrowing(low, high, other.choices if one.choices is None else one.choices)
    return Narrowing(low, high, [choice for choice in one.choices if choice in other.choices])
