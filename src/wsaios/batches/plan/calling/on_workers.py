"""A batch in a remote lane: its Ray actors, and a stand-in for a handler that only workers can import."""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from wsaios.config.convert import key_path
from wsaios.config.sections.lanes import RemoteLane
from wsaios.config.sections.models import ModelConfig
from wsaios.definitions.batch_definitions import no_effect
from wsaios.engines.invoke.code.handler_import import import_function
from wsaios.inference.serving.handler import ServedModel
from wsaios.inference.serving.identity import setting_digests
from wsaios.kernel.errors import InvalidInput, NotPossible, UnknownHandler


def _any_columns(*_: object, **__: object) -> None:
    """Accept any columns while rows are validated. Only the workers have the real function."""
    raise RuntimeError("this handler exists only on the workers")


def function_or_stand_in(name: str, folder: Path) -> Callable[..., Any]:
    """Import the function, so that the input can be checked against it, or return one that takes any columns."""
    try:
        return import_function(name, folder)
    except UnknownHandler:
        return _any_columns


def is_stand_in(function: object) -> bool:
    """Return whether `function_or_stand_in` has returned this because it could not import the function."""
    return function is _any_columns


def refuse_untyped(handler: str, kind: str) -> None:
    """Raise `NotPossible` if the cells of a file of this format need the handler's types, which are unknown."""
    if kind not in {"json", "jsonl", "parquet"}:
        hint = "start one of its workers first, or give JSON Lines, whose values have types"
        raise NotPossible(f"read a {kind} file for", handler, "not yet described by any worker", hint)


def refuse_model_settings(declared: ModelConfig | None, *, base_url: str | None, cache: bool) -> None:
    """Refuse the options that would change a model that runs on workers, which take its settings from their files."""
    if base_url is not None and declared is None:
        raise no_effect("base_url", "isn't passed on to workers; set the model's base_url in their settings")
    if cache and not (declared is not None and declared.cache):
        raise no_effect("cache", "isn't passed on to workers; set the model's cache = true in their settings")


def refuse_other_model(model: ServedModel, declared: ModelConfig, offered: Mapping[str, str]) -> None:
    """Raise `InvalidInput` if workers have other values for the keys that the model's table sets here.

    `offered` are their `setting_digests`. The batch would get another model's answers, at this one's price.
    """
    own = setting_digests(model)
    default = ModelConfig()
    given = [key for key in own if getattr(declared, key) != getattr(default, key)]
    if differing := [key for key in given if offered.get(key, own[key]) != own[key]]:
        reason = f"the workers have another value for {', '.join(differing)}; give them and this command the same table"
        raise InvalidInput(key_path("models", model.name), reason)


def with_own_actors(lane: RemoteLane, handlers: Sequence[str], batch_size: int | None) -> RemoteLane:
    """Give a Ray lane actors that load the batch's handlers and end with the command. Other lanes stay as they are."""
    if lane.ray is None:
        return lane
    return replace(lane, handlers=tuple(handlers), ray=replace(lane.ray, detached=False, batch_size=batch_size))
