"""The tables of ``wsaios.toml``, each with the struct that defines its keys, for the reference and the JSON Schema."""

import inspect
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

import msgspec

from wsaios.config.file import Config
from wsaios.config.sections import scheduling
from wsaios.config.sections.alerts import AlertsConfig, Rule
from wsaios.config.sections.celery_apps import CeleryApp
from wsaios.config.sections.kafka import KafkaConfig
from wsaios.config.sections.lanes import LocalLane, RemoteLane
from wsaios.config.sections.ray_lane import SHARED_KEYS, RayLane
from wsaios.kernel import policy
from wsaios.kernel.tasks.limit import Learn
from wsaios.kernel.tasks.task import CallOptions

NAME = "NAME"
"""In a table's path, stands for any name that the user chooses."""
_NOT_TABLES = ("folder", "file_name", "document", "rules")
_PLACEHOLDERS = {"limits": "ON", "access.quotas": "TENANT", "access.spiffe": "ID"}
_POLICIES = (policy.Priority, policy.Multifactor, policy.Deadline, policy.CriticalPath, policy.Mlfq)
_ATTRIBUTE = re.compile(r"^    (\w[\w, ]*): (.*(?:\n        .*)*)", re.MULTILINE)


class Key(NamedTuple):
    """A key that holds a value. A required key has the default `msgspec.NODEFAULT`."""

    name: str
    annotation: Any
    default: Any
    description: str


class Table(NamedTuple):
    """A table. One path can have several, of which `variant` says when each applies."""

    path: tuple[str, ...]
    summary: str
    keys: list[Key]
    repeated: bool = False
    variant: str = ""
    details: str = ""

    @property
    def header(self) -> str:
        """Its header in TOML."""
        dotted = ".".join(self.path)
        for start, word in _PLACEHOLDERS.items():
            dotted = dotted.replace(f"{start}.{NAME}", f"{start}.{word}")
        return f"[[{dotted}]]" if self.repeated else f"[{dotted}]"


def tables() -> list[Table]:
    """Return every table, each followed by those inside it. Raises `LookupError` if a key has no description."""
    found: list[Table] = []
    for field in msgspec.structs.fields(Config):
        if field.name in _SPECIAL:
            found += _SPECIAL[field.name]()
        elif field.name not in _NOT_TABLES:
            found += _inside((field.name,), field.type, None)
    return found


def _inside(path: tuple[str, ...], annotation: Any, default: object) -> list[Table]:
    """Return the tables that a field holds; none if it holds a plain value."""
    members = (annotation, *getattr(annotation, "__args__", ()))
    kind = next((each for each in members if inspect.isclass(each) and issubclass(each, msgspec.Struct)), None)
    origin = getattr(annotation, "__origin__", None)
    if kind is None:
        return []
    if kind is Rule:
        return list(_alert_rule(path))
    if kind in {CeleryApp, KafkaConfig}:
        return [*_struct((*path, NAME), kind, without=("options",)), *_struct((*path, NAME, "options"), CallOptions)]
    first, *others = _struct((*path, NAME) if origin is dict else path, kind, default)
    return [first._replace(repeated=origin is tuple), *others]


def _struct(path: tuple[str, ...], kind: type, default: object = None, without: tuple[str, ...] = ()) -> list[Table]:
    described = {
        name: " ".join(text.split())
        for base in reversed(kind.__mro__)
        for names, text in _ATTRIBUTE.findall(inspect.cleandoc(base.__doc__ or ""))
        for name in names.split(", ")
    }
    keys, inner = [], []
    for field in msgspec.structs.fields(kind):
        value = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
        value = getattr(default, field.name) if isinstance(default, kind) else value
        if field.name in without:
            continue
        if nested := _inside((*path, field.name), field.type, value):
            inner += nested
        elif field.name in described:
            keys.append(Key(field.name, field.type, value, described[field.name]))
        else:
            raise LookupError(f"describe {field.name} under Attributes: in the docstring of {kind.__name__}")
    prose = inspect.cleandoc(kind.__doc__ or "").partition("\n\nAttributes:")[0]
    summary, _, details = prose.partition("\n\n")
    return [Table(path, " ".join(summary.split()), keys, details=details), *inner]


def _alert_rule(path: tuple[str, ...]) -> Iterator[Table]:
    (table,) = _struct(path, Rule, getattr(AlertsConfig(), path[-1]), without=("lanes",))
    yield table
    keys = [key._replace(default=None) for key in table.keys]
    yield Table((*path, "lanes", NAME), "The same alert for one lane. Omitted keys are as above.", keys)


def _limits() -> list[Table]:
    return [*_struct(("limits", NAME), scheduling.LimitTable), *_struct(("limits", NAME, "learn"), Learn)]


def _policy() -> list[Table]:
    settings = [_struct(("policy", "set"), kind)[0]._replace(variant=kind.__struct_config__.tag) for kind in _POLICIES]
    return [*_struct(("policy",), scheduling.PolicyTable, without=("set",)), *settings]


def _lanes() -> list[Table]:
    path = ("lanes", NAME)
    (local,), (remote,) = _struct(path, LocalLane), _struct(path, RemoteLane, without=("ray",))
    (ray,) = _struct(path, RayLane, without=("file",))
    ray_keys = [key for key in remote.keys if key.name in SHARED_KEYS] + ray.keys
    return [
        local._replace(variant="local"),
        remote._replace(variant="celery"),
        Table(path, "A lane whose tasks run in Ray actors.", ray_keys, variant="ray", details=ray.details),
    ]


_SPECIAL = {"limits": _limits, "policy": _policy, "lanes": _lanes}
"""The tables whose layout in the file differs from their field of `Config`."""
