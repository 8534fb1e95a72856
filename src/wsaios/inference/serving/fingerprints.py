"""The fingerprints by which a batch recognises that an earlier answer came from the same model.

They are computed when a model is registered, so nothing here imports a model or uses the network.
"""

from pathlib import Path
from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from wsaios.config.sections.model_prefixes import other_reading
from wsaios.config.sections.models import ModelConfig, name_on_server
from wsaios.inference.endpoints.failover import endpoint_id
from wsaios.inference.endpoints.server import endpoints_of
from wsaios.inference.serving.handler import ServedModel
from wsaios.inference.serving.identity import fingerprint, model_identity, model_revision
from wsaios.kernel.batches.reuse import Endpoint, Serving
from wsaios.scheduler.service.reuse.digests import fingerprint_with

_ROW_SETTINGS: Final = ("system", "params", "schema")


def fingerprints_of(model: ServedModel, folder: Path) -> tuple[str, ...]:
    """Return the `HandlerSpec.fingerprints` of a model. `folder` is the one in which its files are looked for."""
    return (*_of_requests(model, folder), *serving_of(model).fingerprints())


def serving_of(model: ServedModel) -> Serving:
    """Return the endpoints and the cache of a model, or of the fallback that answers in its place."""
    answering = model.fallback or model
    endpoints = [
        Endpoint(
            endpoint_id(endpoint),
            fingerprint(endpoint.model),
            endpoint.weight > 0,
            _alone(model, endpoint.model, endpoint.base_url),
        )
        for endpoint in answering.backend.endpoints
    ]
    return Serving(tuple(endpoints), answering.cache is not None, _of_other_reading(model) or UNSET)


def _of_other_reading(model: ServedModel) -> str | None:
    """Return the fingerprint that a model has under the other reading of its declaration, if there is one."""
    config = other_reading(model.name, model.config)
    if config is None or model.fallback:
        return None
    endpoints = endpoints_of(name_on_server(model.name, config.backend), config)
    identity = {key: value for key, value in model_identity(model).items() if key not in _ROW_SETTINGS}
    identity |= {"backend": config.backend, "names": sorted({str(endpoint.model) for endpoint in endpoints})}
    addresses = sorted({endpoint.base_url.rstrip("/") for endpoint in endpoints})
    return fingerprint([identity, f"address:{fingerprint(addresses)}"])


def _alone(model: ServedModel, name: str | None, base_url: str) -> str:
    """Return the fingerprint that a model would have with only this endpoint, or nothing if a fallback answers."""
    if model.fallback:
        return ""
    identity = {key: value for key, value in model_identity(model).items() if key not in _ROW_SETTINGS}
    return fingerprint([identity | {"names": [str(name)]}, f"address:{fingerprint([base_url.rstrip('/')])}"])


def _of_requests(model: ServedModel, folder: Path) -> tuple[str, ...]:
    config = model.config
    if model.fallback is not None:
        return (fingerprint([_settings(config), _of_requests(model.fallback, folder)]),)
    defaults = {name: value for name in _ROW_SETTINGS if (value := getattr(config, name))}
    if (local := model.backend.local_identity(folder)) is not None:
        fingerprints = [fingerprint([_settings(config), *local])]
        plain = fingerprint([_settings(replace(config, system=None, params={}, schema=None)), *local])
    else:
        identity = model_identity(model)
        revision = model_revision(model)
        fingerprints = [fingerprint([identity, revision]), f"{fingerprint({model.name: identity})}/{revision}"]
        plain = fingerprint([{name: value for name, value in identity.items() if name not in defaults}, revision])
    return (*fingerprints, fingerprint_with(plain, defaults)) if defaults else tuple(fingerprints)


def _settings(config: ModelConfig) -> list[object]:
    return [config.backend, config.api, config.system, config.params, config.schema, config.options]
