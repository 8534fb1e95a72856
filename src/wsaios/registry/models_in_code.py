"""Remember the models that this process has declared with `Scheduler.add_model`, to show them as configuration.

A batch command runs a scheduler of its own, which has only the models of the configuration file.
"""

import json
import re
from collections.abc import Mapping
from typing import Final
from weakref import WeakKeyDictionary

import msgspec

from wsaios.config.redaction import redacted
from wsaios.config.sections.models import ModelConfig
from wsaios.registry.registry import Registry

_BARE_KEY: Final = re.compile(r"[A-Za-z0-9_-]+")
_DECLARED: Final = WeakKeyDictionary[Registry, dict[str, tuple[ModelConfig, object]]]()


def remember_model(registry: Registry, name: str, config: ModelConfig, source: object) -> None:
    """Note a model for as long as its scheduler exists. `source` is the object that its settings cannot hold."""
    _DECLARED.setdefault(registry, {})[name] = config, source


def table_of(name: str) -> str | None:
    """Return the TOML table that declares a model as the code has, without secrets. None if no code has."""
    declared = [models[name] for models in list(_DECLARED.values()) if name in models]
    if not declared:
        return None
    config, source = declared[-1]
    settings = redacted(_without_defaults(config))
    lines = [f"[models.{_key(name)}]", *(f"{_key(key)} = {_toml(value)}" for key, value in settings.items())]
    if source is not None and not isinstance(source, type):
        lines.append("# A file cannot hold the object that add_model was given; use `options` or `api_key_command`.")
    return "\n".join(lines)


def _without_defaults(value: object) -> object:
    """Return a value as plain data, without the fields of its structs that have their defaults."""
    if isinstance(value, list | tuple):
        return [_without_defaults(item) for item in value]
    if not isinstance(value, msgspec.Struct):
        return msgspec.to_builtins(value, enc_hook=repr)
    settings = {}
    for field in msgspec.structs.fields(value):
        default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
        if (setting := getattr(value, field.name)) != default:
            settings[field.encode_name] = _without_defaults(setting)
    return settings


def _toml(value: object) -> str:
    if isinstance(value, Mapping):
        members = (f"{_key(key)} = {_toml(member)}" for key, member in value.items() if member is not None)
        return f"{{ {', '.join(members)} }}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_toml, value))}]"
    return json.dumps(value, ensure_ascii=False)


def _key(key: str) -> str:
    return key if _BARE_KEY.fullmatch(key) else json.dumps(key, ensure_ascii=False)
