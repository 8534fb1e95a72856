"""The two readings of a declaration that has no backend, and a name such as ``anthropic:NAME``.

The prefix chooses the backend, and the server is asked for ``NAME``. But some gateways speak only OpenAI's API, and
want the whole name. So a declaration with a server of its own can also be read *as written*.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from msgspec.structs import asdict, replace

from wsaios.config.addresses.provider_hosts import is_providers_own
from wsaios.config.sections.models import ANTHROPIC, OPENAI, ModelConfig, backend_in, model_config, name_on_server
from wsaios.kernel.errors import InvalidInput


class AmbiguousModel(ModelConfig, frozen=True, kw_only=True):
    """Settings whose backend follows from a prefix, although their server may want the names as written.

    Attributes:
        written_model: The `model` as it was declared.
        written_endpoints: The `model` of each endpoint as it was declared.
    """

    written_model: str | None = None
    written_endpoints: tuple[str | None, ...] = ()


def declared_model(path: str, name: str, table: Mapping[str, Any]) -> ModelConfig:
    """Validate the settings of the model `name`, with the backend that a prefix implies unless they have one.

    Raises:
        InvalidInput: its `field` is the path of the offending key, starting with `path`.
    """
    implied = with_backend(name, table)
    written = None if implied is table else _valid_as_written(path, table, implied["backend"])
    if written is None:
        return model_config(path, implied)
    try:
        config = model_config(path, implied)
    except InvalidInput:
        # It has a setting that only the openai backend takes.
        return written
    if config == written:
        return config
    endpoint_models = tuple(endpoint.model for endpoint in written.endpoints)
    return AmbiguousModel(**asdict(config), written_model=written.model, written_endpoints=endpoint_models)


def with_backend(name: str, table: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a model's settings with the backend that a name such as ``anthropic:NAME`` implies, unless they have one.

    The prefix is then no part of the name that a server is asked for.
    """
    if "backend" in table:
        return table
    endpoints = table.get("endpoints")
    endpoints = endpoints if isinstance(endpoints, list | tuple) else ()
    endpoint_models = [endpoint.get("model") for endpoint in endpoints if isinstance(endpoint, Mapping)]
    backend = _first_backend([table.get("model"), *endpoint_models, name])
    if backend is None:
        return table

    def without_prefix(settings: Any) -> Any:
        model = settings.get("model") if isinstance(settings, Mapping) else None
        return {**settings, "model": name_on_server(model, backend)} if isinstance(model, str) else settings

    plain = {**without_prefix(table), "backend": backend}
    return plain | {"endpoints": [without_prefix(endpoint) for endpoint in endpoints]} if endpoints else plain


def as_written(config: ModelConfig) -> ModelConfig | None:
    """Return the settings that send the names as written to OpenAI's API; None unless the declaration is ambiguous."""
    if not isinstance(config, AmbiguousModel):
        return None
    plain = ModelConfig(**{field: getattr(config, field) for field in ModelConfig.__struct_fields__})
    return _renamed(plain, OPENAI, config.written_model, config.written_endpoints)


def other_reading(name: str, config: ModelConfig) -> ModelConfig | None:
    """Return the settings under which the same declaration may have stored answers of the same model and server.

    That includes a declaration that has since been given ``backend = "openai"``.
    """
    if isinstance(config, AmbiguousModel):
        return as_written(config)
    names = [config.model, *(endpoint.model for endpoint in config.endpoints)]
    backend = _first_backend([*names, name]) if config.backend == OPENAI and _has_own_servers(config) else None
    if backend not in {OPENAI, ANTHROPIC}:
        return None
    model, *endpoint_models = (written and name_on_server(written, str(backend)) for written in names)
    implied = _renamed(config, str(backend), model, tuple(endpoint_models))
    return None if implied == config else implied


def _valid_as_written(path: str, table: Mapping[str, Any], backend: str) -> ModelConfig | None:
    if backend not in {OPENAI, ANTHROPIC}:
        return None
    try:
        written = model_config(path, table)
    except InvalidInput:
        return None
    return written if _has_own_servers(written) else None


def _has_own_servers(config: ModelConfig) -> bool:
    """Return whether the settings name servers, and none is a provider's, which must not get ``OPENAI_API_KEY``."""
    urls = [config.base_url] if config.base_url else [endpoint.base_url for endpoint in config.endpoints]
    return bool(urls) and not any(map(is_providers_own, urls))


def _first_backend(names: Iterable[object]) -> str | None:
    return next(filter(None, (backend_in(str(name)) for name in names)), None)


def _renamed(
    config: ModelConfig, backend: str, model: str | None, endpoint_models: tuple[str | None, ...]
) -> ModelConfig:
    named = zip(config.endpoints, endpoint_models, strict=True)
    endpoints = tuple(replace(endpoint, model=name) for endpoint, name in named)
    return replace(config, backend=backend, model=model, endpoints=endpoints)
