"""What a run needs from the run that owns its ledger, in a form that holds no key and no code."""

import hmac
import json
from secrets import token_hex

import msgspec
from msgspec.structs import replace

from wsaios.batches.plan.planner import BatchPlan, handler_options
from wsaios.config.models import ModelConfig
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.limit import REQUESTS, TASKS, Limit
from wsaios.kernel.task import MODEL
from wsaios.registry.registry import Registry


class HandlerNeed(msgspec.Struct, frozen=True):
    """One handler of a run.

    Attributes:
        digests: What `digests_of` returns in the run's process.
        limit: The limits that the run was given for it.
        model: The settings from which another process can build it; None unless it is a model on a server.
        options, lane, batch_size: How that model is registered.
    """

    name: str
    digests: dict[str, str]
    limit: Limit
    model: ModelConfig | None
    options: dict[str, object]
    lane: str
    batch_size: int


class Needs(msgspec.Struct, frozen=True):
    """The handlers of a run, the random salt of their digests, and its plugins."""

    salt: str
    handlers: list[HandlerNeed]
    plugins: list[str]


def needs_of(plan: BatchPlan) -> Needs:
    """Describe a plan. Raises `ModelUnavailable` if this process lacks one of its keys."""
    salt = token_hex(16)
    handlers = []
    for spec in plan.registry.specs.values():
        limit = spec.limit or Limit(spec.name)
        is_given = spec.name == plan.request.callee and plan.request.running is not None
        limit = replace(limit, running=limit.running if is_given else {})
        model = plan.models.served.get(spec.name.removeprefix(MODEL))
        digests = digests_of(plan.registry, spec.name, plan.revisions.get(spec.name), salt)
        options = handler_options(plan, spec.name)
        if options.get("rates"):
            options["rates"] = {REQUESTS: plan.request.rate}
        settings = _settings(model) if model is not None and model.backend.is_portable() else None
        handlers.append(HandlerNeed(spec.name, digests, limit, settings, options, spec.lane, spec.batch_size))
    return Needs(salt, handlers, plugins_of(plan))


def plugins_of(plan: BatchPlan) -> list[str]:
    """Return the plugins whose hooks must hear of the plan's rows."""
    plugins = plan.models.config.plugins
    return [] if plugins is None else sorted((*plugins.installed, *plugins.manifests))


def digests_of(registry: Registry, name: str, revision: str | None, salt: str) -> dict[str, str]:
    """Return a salted digest of each aspect in which two processes must agree to share a handler.

    Raises:
        ModelUnavailable: this process lacks the model's key.
    """
    spec = registry.specs[name]
    settings: list[object] = [spec.lane, spec.batch_size, spec.options.max_attempts]
    aspects: dict[str, object] = {"settings": settings}
    if (model := registry.models.served.get(name.removeprefix(MODEL))) is None:
        aspects["code"] = revision
    else:
        shared = replace(_settings(model), price=None, running=None, requests_per_minute=None, tokens_per_minute=None)
        settings += (shared, spec.fingerprints)
        if model.price is not None:
            aspects["price"] = model.price
        aspects["key or proxy"] = model.backend.accounts()
    texts = {aspect: json.dumps(msgspec.to_builtins(value, enc_hook=repr)) for aspect, value in aspects.items()}
    return {aspect: hmac.digest(salt.encode(), text.encode(), "sha256").hex() for aspect, text in texts.items()}


def is_stricter(limit: Limit, in_force: Limit | None) -> bool:
    """Return whether the limit that is in force would let a run exceed its own."""
    other = in_force or Limit(limit.on)
    if TASKS in limit.running and other.running.get(TASKS, float("inf")) > limit.running[TASKS]:
        return True
    rates = ((rate, other.rates.get(unit)) for unit, rate in limit.rates.items())
    return any(theirs is None or theirs.amount / theirs.per_s > own.amount / own.per_s for own, theirs in rates)


def _settings(model: ServedModel) -> ModelConfig:
    """Return a model's settings, with the address that it took from the environment."""
    if model.config.endpoints or not model.backend.endpoints:
        return model.config
    return replace(model.config, base_url=model.backend.endpoints[0].base_url)
