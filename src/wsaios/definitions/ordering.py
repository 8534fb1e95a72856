"""Parse and validate the scheduling policy and the fair-share settings."""

from collections.abc import Mapping
from difflib import get_close_matches
from typing import Any, Final, get_args

import msgspec

from wsaios.definitions.calls import check_name, seconds
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.policy import PROFILES, AnyPolicy, FairShare, Mlfq, Ordering

_MAX_WEIGHT: Final = 1_000_000.0
_LONGEST_US: Final = 1 << 60
_MAX_LEVELS: Final = 16
_POSITIVE: Final = frozenset({"point_s", "age", "age_s", "slack_s", "max_depth", "horizon_s", "boost_s"})


def ordering_of(
    now: Ordering, policy: str | AnyPolicy | None = None, *, fair_share: bool | FairShare | None = None
) -> Ordering:
    """Return the current ordering `now` with the given changes. None leaves a setting unchanged.

    Raises:
        InvalidInput: the policy is unknown, or a setting is invalid.
    """
    chosen = now.policy if policy is None else _policy(policy)
    fair = now.fair
    if isinstance(fair_share, FairShare):
        fair = _fair(fair_share)
    elif isinstance(fair_share, bool):
        fair = FairShare() if fair_share else None
    elif fair_share is not None:
        raise InvalidInput("fair_share", f"must be True, False or FairShare(…), not {fair_share!r:.80}")
    return Ordering(chosen, fair)


def _policy(given: object) -> AnyPolicy:
    if isinstance(given, str):
        profile = PROFILES.get(given)
        if profile is None:
            close = get_close_matches(given, PROFILES, 1)
            hint = f"; did you mean {close[0]!r}?" if close else ""
            raise InvalidInput("policy", f"unknown policy {given!r:.80}; valid policies: {', '.join(PROFILES)}{hint}")
        return profile
    if not isinstance(given, get_args(AnyPolicy)):
        raise InvalidInput("policy", f"must be one of {', '.join(PROFILES)}, or a policy object, not {given!r:.80}")
    policy: AnyPolicy = given
    for field in msgspec.structs.fields(policy):
        value = getattr(policy, field.name)
        if isinstance(policy, Mlfq) and field.name == "quanta_ms":
            _quanta(value)
            continue
        if field.name == "age_from":
            if value not in (msgspec.UNSET, "accepted", "due"):
                raise InvalidInput("policy.age_from", f"must be 'accepted' or 'due', not {value!r:.80}")
            continue
        low = 0.001 if field.name in _POSITIVE else 0.0
        seconds(f"policy.{field.name}", value, low, 1e9, what="number")
    if policy.longest_wait_us() > _LONGEST_US:
        raise InvalidInput("policy", "its weights could delay a task by more than 30,000 years; reduce them")
    return policy


def _quanta(quanta: object) -> None:
    if not isinstance(quanta, tuple) or not 1 <= len(quanta) <= _MAX_LEVELS:
        raise InvalidInput("policy.quanta_ms", f"must be a tuple of 1 to {_MAX_LEVELS} numbers, not {quanta!r:.80}")
    before = 0.0
    for position, quantum in enumerate(quanta):
        field = f"policy.quanta_ms[{position}]"
        if seconds(field, quantum, 0.001, 1e9, what="number of ms") < before:
            raise InvalidInput(field, f"must be at least the previous quantum, {before:g} ms; lower levels run longer")
        before = quantum


def _fair(given: FairShare) -> FairShare:
    if not isinstance(given.weights, Mapping):
        raise InvalidInput("fair_share.weights", f"must be a mapping of tenants to numbers, not {given.weights!r:.80}")
    for tenant, weight in given.weights.items():
        field = f"fair_share.weights[{tenant!r:.80}]"
        seconds(field, weight, 1 / _MAX_WEIGHT, _MAX_WEIGHT, what="number")
        check_name("fair_share.weights", tenant)
    return given


def given(policy: str | None, values: list[str]) -> AnyPolicy | None:
    """Return the named policy with its ``name=value`` settings applied, or None if no policy is named.

    Raises:
        InvalidInput: the policy or a setting is unknown, or a value is invalid or is set twice.
    """
    if policy is None:
        if values:
            raise InvalidInput("set", "name the policy that these settings apply to")
        return None
    chosen = _policy(policy)
    known = {field.name: field.type for field in msgspec.structs.fields(chosen)}
    changes: dict[str, Any] = {}
    for text in values:
        field, value = _pair("set", text)
        if field not in known:
            close = get_close_matches(field, known, 1)
            hint = f"; did you mean {close[0]!r}?" if close else ""
            there = ", ".join(known) or "none"
            raise InvalidInput("set", f"policy {policy!r} has no setting {field!r}; valid settings: {there}{hint}")
        if field in changes:
            raise InvalidInput(f"set {field}", "is set twice; remove one of them")
        changes[field] = value if field == "age_from" else _value(field, value)
    return _policy(msgspec.structs.replace(chosen, **changes))


def _value(field: str, text: str) -> float | tuple[float, ...]:
    many = field == "quanta_ms"
    try:
        return tuple(float(part) for part in text.split(",")) if many else float(text)
    except ValueError:
        wanted, such = ("comma-separated numbers", "8,32,128") if many else ("one number", "60")
        reason = f"must be {wanted}, such as {field}={such}, not {text!r:.80}"
        raise InvalidInput(f"set {field}", reason) from None


def shares(weights: list[str], *, fair_share: bool | None) -> bool | FairShare | None:
    """Return the fair-share setting for ``tenant=number`` weights, or `fair_share` if there are none.

    Raises:
        InvalidInput: a weight is invalid, or weights are given while fair share is off.
    """
    if not weights:
        return fair_share
    if fair_share is False:
        raise InvalidInput("weight", "tenant weights require fair share; remove " + option("fair_share", value=False))
    by_tenant: dict[str, float] = {}
    for text in weights:
        tenant, value = _pair("weight", text)
        try:
            by_tenant[tenant] = float(value)
        except ValueError:
            raise InvalidInput("weight", f"must be a number for tenant {tenant!r}, not {value!r:.80}") from None
    return _fair(FairShare(by_tenant))


def _pair(field: str, text: str) -> tuple[str, str]:
    key, mark, value = text.partition("=")
    if not mark or not key:
        raise InvalidInput(field, f"must be NAME=VALUE, not {text!r:.80}")
    return key, value
