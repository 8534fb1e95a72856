"""Fingerprints of what a batch's results and cached answers depend on, apart from the input.

A model's settings are part of the batch key. A handler's source and a server's address are not, so that a batch can
resume after a bug fix or a move; they are stored as revisions, and compared when the batch is found again.

A local model's weights are compared in the same way. Its `options` count as settings.
"""

import hashlib
import json
from collections.abc import Mapping, Sequence
from typing import Any, Final

from wsaios.config.sections.model_prefixes import other_reading
from wsaios.config.sections.models import EndpointConfig, ModelConfig, name_on_server
from wsaios.engines.invoke.code.code_digest import source_digests
from wsaios.inference.endpoints.server import endpoints_of
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.batches.reuse import Serving

_CHOICE: Final = "choice:"


def fingerprint(value: object) -> str:
    """Return a short digest of a JSON value. The order of keys has no effect."""
    return hashlib.sha256(json.dumps(value, sort_keys=True, default=str).encode()).hexdigest()[:32]


def model_identity(model: ServedModel) -> dict[str, Any]:
    """Return the settings of a model that affect its answers."""
    config = model.config
    backend = model.backend
    settings: dict[str, Any] = {
        "system": config.system,
        "params": config.params,
        "options": config.options,
        "names": backend.names,
        "schema": config.schema,
    }
    # Empty settings are left out, so that adding a new one does not change existing keys.
    return {"backend": config.backend, "api": backend.api} | {
        name: setting for name, setting in settings.items() if setting
    }


def field_order(config: ModelConfig) -> str | None:
    """Return a digest of the order within the schemas in a model's settings, which `fingerprint` ignores.

    A model writes the fields in that order. A parameter such as ``response_format`` may hold a schema too.
    """
    values = (config.schema, *(config.params[name] for name in sorted(config.params)))
    tables = [table for table in values if isinstance(table, dict) and '"properties"' in json.dumps(table, default=str)]
    return fingerprint(json.dumps(tables, default=str)) if tables else None


def setting_digests(model: ServedModel) -> dict[str, str]:
    """Return a digest of each setting that affects a model's answers and is the same on every machine, by key."""
    config = model.config
    settings = {"backend": config.backend, "system": config.system, "params": config.params, "schema": config.schema}
    if model.backend.remote:
        settings["model"] = dict.fromkeys(model.backend.names, True)
    return {key: fingerprint(value) for key, value in settings.items()}


def model_revision(model: ServedModel) -> str | None:
    """Return the revision of a model's server addresses, of its weights, or of the source of its class."""
    if (revision := model.backend.revision()) is None:
        return None
    kind, values = revision
    return f"{kind}:{fingerprint(values)}"


def serving_revisions(handler: str, serving: Serving) -> dict[str, str]:
    """Return a revision that changes when other endpoints get a model's calls. A single endpoint needs none."""
    weighted = [endpoint for endpoint in serving.endpoints if endpoint.weighted]
    names = sorted({endpoint.name for endpoint in weighted})
    ids = sorted({endpoint.id for endpoint in weighted})
    revision = f"{_CHOICE}{fingerprint(names)}/{fingerprint(ids)}"
    return {f"endpoints of {handler}": revision} if len(serving.endpoints) > 1 else {}


def chooses_other_models(before: str, now: str) -> bool:
    """Return whether a changed revision means that models with other names get the calls."""
    return now.startswith(_CHOICE) and before.partition("/")[0] != now.partition("/")[0]


def cache_scopes(model: ServedModel) -> list[str]:
    """Return a fingerprint that only models with the same answers share, then that of the other reading, if any."""
    backend = model.backend
    if not backend.remote:
        # Two instances of a class may differ in ways that only their names show.
        return [fingerprint([model.name, model_identity(model), model_revision(model)])]
    readings = [backend.endpoints]
    if (other := other_reading(model.name, model.config)) is not None:
        readings.append(endpoints_of(name_on_server(model.name, other.backend), other))
    return [fingerprint([backend.api, _shares(endpoints)]) for endpoints in readings]


def _shares(endpoints: Sequence[EndpointConfig]) -> list[object]:
    return [(endpoint.base_url.rstrip("/"), endpoint.model, endpoint.weight) for endpoint in endpoints]


def source_revision(name: str, function: object) -> str | None:
    """Return the revision of the module in ``MODULE:FUNCTION`` and of the one that defines it; None without files."""
    digests = source_digests(name, function)
    return f"source:{fingerprint(digests)}" if digests else None


def changes(before: Mapping[str, str], now: Mapping[str, str]) -> list[str]:
    """Describe each handler whose revision differs, as in "the source of job:ask". Unknown revisions are skipped."""
    changed = [name for name, setting in now.items() if before.get(name, setting) != setting]
    return [
        f"the {'scheduler' if has_moved(before[name], now[name]) else now[name].partition(':')[0]} of {name}"
        for name in changed
    ]


def has_moved(before: str, now: str) -> bool:
    """Return whether only one of two revisions is from a running scheduler, so that they cannot be compared."""
    return before.startswith("definition:") != now.startswith("definition:")
