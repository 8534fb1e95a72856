"""Describe a scheduler's handlers to those who plan a batch for them, and build stand-ins from the descriptions."""

import inspect
from collections.abc import Callable
from functools import reduce
from operator import or_
from types import NoneType
from typing import Any, Final, get_origin

import msgspec

from wsaios.config.models import ModelConfig
from wsaios.engines.invoke.annotations import arguments_taken
from wsaios.engines.invoke.code_digest import code_digest
from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.handlers import Handler
from wsaios.inference.custom import CustomModel
from wsaios.inference.serving.identity import fingerprint, model_identity, model_revision
from wsaios.kernel.batch_progress import HandlerInfo
from wsaios.kernel.codec.typed import members
from wsaios.kernel.errors import UnknownHandler
from wsaios.kernel.task import MODEL
from wsaios.sdk.registry import Registry

_TYPES: Final[dict[str, Any]] = {kind.__name__: kind for kind in (int, float, bool, str, list, dict, NoneType)}
_LIMIT: Final = "max_completion_tokens"


def describe(registry: Registry, name: str) -> HandlerInfo:
    """Describe a registered handler, or one that a worker has announced. Raises `UnknownHandler`."""
    spec, handler = registry.specs.get(name), registry.handlers.get(name)
    if spec is None:
        raise UnknownHandler(name[:200])
    info = HandlerInfo(spec.required, spec.accepts, spec.reports_usage)
    if not name.startswith(MODEL):
        if handler is None:
            return info
        return msgspec.structs.replace(info, revision=code_digest(handler.function)[:32], types=_types(handler))
    short = name.removeprefix(MODEL)
    served = registry.models.served.get(short)
    config = served.config if served is not None else registry.models.config.models.get(short, ModelConfig())
    api = config.api if spec.model is None else "embeddings" if spec.model.embeds else "chat"
    schema = config.schema if spec.model is None else spec.model.schema
    # The system text, the parameters and the price are the operator's, so only what planning needs is told.
    settings = {
        "api": api,
        "schema": schema if isinstance(schema, dict) else None,
        "params": {_LIMIT: config.params[_LIMIT]} if _LIMIT in config.params else {},
        "price": None if spec.unpriced else {"input": 0.0},
    }
    # The revision of a user's class covers only its file, and neither a notebook's cell nor an instance's attributes.
    if served is None or isinstance(served.backend, CustomModel):
        revision = next(iter(spec.fingerprints), "")
    else:
        revision = fingerprint([model_identity(served), model_revision(served)])
    return msgspec.structs.replace(info, revision=revision, model=settings)


def model_stand_in(info: HandlerInfo) -> ModelConfig:
    """Return the settings of a model for which rows are planned as for the described one. It is never loaded."""
    return msgspec.convert(info.model, ModelConfig)


def function_stand_in(info: HandlerInfo) -> Callable[..., Any]:
    """Return a function with the described handler's signature, against which rows are checked. It is never called."""

    def stand_in(**_: object) -> None:
        raise RuntimeError("this handler exists only in the scheduler")

    kind = inspect.Parameter
    parameters = [
        kind(
            name,
            kind.KEYWORD_ONLY,
            default=kind.empty if name in info.required else None,
            annotation=reduce(or_, [_TYPES.get(each, Any) for each in info.types.get(name, ())] or [Any]),
        )
        for name in sorted({*info.required, *(info.accepts or ()), *info.types})
    ]
    if info.reports_usage:
        parameters.append(kind("_context", kind.KEYWORD_ONLY, default=None, annotation=Context))
    if info.accepts is None:
        parameters.append(kind("_others", kind.VAR_KEYWORD))
    stand_in.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    return stand_in


def _types(handler: Handler) -> dict[str, list[str]]:
    found = {}
    for argument in arguments_taken(handler.function, handler.context, batched=handler.batched):
        kinds = [get_origin(each) or each for each in members(argument.annotation)]
        if kinds and all(any(each is known for known in _TYPES.values()) for each in kinds):
            found[argument.name] = [each.__name__ for each in kinds]
    return found
