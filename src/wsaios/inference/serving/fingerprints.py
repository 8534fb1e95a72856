"""The fingerprints by which a batch recognises that an earlier answer came from the same model.

They are computed when a model is registered, so nothing here imports a model or uses the network.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from wsaios.config.models import ModelConfig
from wsaios.inference.serving.handler import ServedModel
from wsaios.inference.serving.identity import field_order, fingerprint, model_identity, model_revision
from wsaios.kernel.reuse import LIMIT_SEPARATOR
from wsaios.scheduler.planning.model_inputs import TOKEN_LIMITS

_MAX_LIMIT: Final = 1 << 62


def fingerprints_of(model: ServedModel, folder: Path) -> tuple[str, ...]:
    """Return the `HandlerSpec.fingerprints` of a model. `folder` is the one in which its files are looked for."""
    backend, config = model.backend, model.config
    if model.fallback is not None:
        return (fingerprint([_settings(config, config.params), fingerprints_of(model.fallback, folder)]),)
    local, limit = backend.local_identity(folder), _limit(model)
    others = {name: value for name, value in config.params.items() if name not in TOKEN_LIMITS}
    if local is not None:
        found = [fingerprint([_settings(config, config.params), *local])]
        unlimited = fingerprint([_settings(config, others), *local])
    else:
        identity, revision = model_identity(model), model_revision(model)
        found = [fingerprint([identity, revision]), f"{fingerprint({model.name: identity})}/{revision}"]
        rest = {name: value for name, value in identity.items() if name != "params"}
        unlimited = fingerprint([rest | {"params": others} if others else rest, revision])
    if order := field_order(config):
        unlimited = fingerprint([unlimited, order])
    return (*found, f"{unlimited}{LIMIT_SEPARATOR}{limit}") if limit or order else tuple(found)


def _settings(config: ModelConfig, params: Mapping[str, Any]) -> list[object]:
    return [config.backend, config.api, config.system, params, config.schema, config.options]


def _limit(model: ServedModel) -> int:
    """Return the token limit in a model's settings, or 0 unless they have exactly one."""
    limits = [value for name, value in model.config.params.items() if name in TOKEN_LIMITS]
    return limits[0] if len(limits) == 1 and type(limits[0]) is int and 0 < limits[0] < _MAX_LIMIT else 0
