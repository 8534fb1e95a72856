"""The ``[limits.ON]``, ``[policy]`` and ``[[rules]]`` tables, in the terms of the commands and of rule files."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import msgspec

from wsaios.config.convert import check_table, convert, key_path
from wsaios.definitions.limits import limit_of, rate_of
from wsaios.definitions.ordering import ordering_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.policy import AnyPolicy, FairShare, Ordering
from wsaios.kernel.tasks.limit import REQUESTS, TASKS, Learn, Limit


class PolicyConfig(msgspec.Struct, frozen=True):
    """The ordering that the file asks for. None leaves a setting as the ledger has it."""

    policy: AnyPolicy | None = None
    fair_share: bool | FairShare | None = None


class LimitTable(msgspec.Struct):
    """Limits on one lane, handler, tenant or concurrency key, as ``wsaios limit set`` sets them.

    Attributes:
        running: The most concurrent calls, or amounts by unit, such as ``{tasks = 4, gpu = 1}``.
        rate: The most calls in a period, such as ``"600/m"``, or rates by unit, such as ``{tokens = "90000/m"}``.
        learn: Whether the number of concurrent calls adapts to rate-limit errors.
    """

    running: float | dict[str, float] = {}
    rate: str | dict[str, str] = {}
    learn: bool | dict[str, Any] = False


class PolicyTable(msgspec.Struct):
    """The order of waiting work, as ``wsaios policy`` sets it.

    Attributes:
        name: The name of a policy or profile, such as ``priority``, ``deadline`` or ``balanced``.
        fair_share: Whether tenants take turns. Under ``wsaios serve`` they do by default.
        weights: Each tenant's share, relative to the default of 1.
    """

    name: str | None = None
    set: dict[str, Any] = {}
    fair_share: bool | None = None
    weights: dict[str, float] = {}


def limits_config(path: str, section: object) -> dict[str, Limit]:
    """Validate the ``limits`` section. Raises `InvalidInput` with the path of the offending key."""
    return {on: _limit(key_path(path, on), on, table) for on, table in check_table(path, section).items()}


def policy_config(path: str, section: object) -> PolicyConfig:
    """Validate the ``policy`` section. Raises `InvalidInput` with the path of the offending key."""
    table = convert(path, section, PolicyTable)
    policy = None
    if table.name is not None:
        with _located(f"{path}.name"):
            named = ordering_of(Ordering(), table.name).policy
        preset = {key: value for key, value in msgspec.structs.asdict(named).items() if value is not msgspec.UNSET}
        changed = convert(f"{path}.set", preset | table.set, type(named))
        with _located(f"{path}.set"):
            policy = ordering_of(Ordering(), changed).policy
    elif table.set:
        raise InvalidInput(f"{path}.set", "give the name of the policy that these settings apply to")
    if not table.weights:
        return PolicyConfig(policy, table.fair_share)
    if table.fair_share is False:
        raise InvalidInput(f"{path}.weights", "tenant weights require fair share; remove fair_share = false")
    with _located(path):
        return PolicyConfig(policy, ordering_of(Ordering(), fair_share=FairShare(table.weights)).fair)


def rules_config(path: str, section: object) -> tuple[object, ...]:
    """Check that the ``rules`` section is a list. The rule engine validates its items."""
    if not isinstance(section, list):
        raise InvalidInput(path, "must be a list of tables; start each rule with [[rules]]")
    return tuple(section)


def _limit(path: str, on: str, given: object) -> Limit:
    table = convert(path, given, LimitTable)
    running = table.running if isinstance(table.running, dict) else {TASKS: table.running}
    if isinstance(table.rate, str):
        rates = {REQUESTS: rate_of(f"{path}.rate", table.rate)}
    else:
        rates = {unit: rate_of(key_path(f"{path}.rate", unit), text) for unit, text in table.rate.items()}
    learn = (
        None if table.learn is False else convert(f"{path}.learn", {} if table.learn is True else table.learn, Learn)
    )
    with _located(path):
        limit = limit_of("limit", Limit(on, running, rates, learn))
    if not limit.bounds:
        raise InvalidInput(path, "give running, rate or learn")
    return limit


@contextmanager
def _located(path: str) -> Iterator[None]:
    """Turn the field of an error, such as ``limit.rates['usd']``, into a key under `path`."""
    try:
        yield
    except InvalidInput as error:
        keys = [{"rates": "rate"}.get(key, key) for key in re.findall(r"[^.\[\]']+", error.field)[1:] if key != "on"]
        raise InvalidInput(".".join([path, *keys]), error.reason) from None
