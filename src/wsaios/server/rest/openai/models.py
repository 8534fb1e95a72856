"""The models that a caller can name.

A model's context window is its `context_window` setting, or else the smallest that its servers report. To avoid waking
a hosted server, only those with an HTTP health check are asked or, without a `health` setting, those with a private IP
address or a host name without a dot.
"""

import asyncio
from typing import Final, Literal

import msgspec

from wsaios.kernel.tasks.task import MODEL
from wsaios.server.access.identity import Role
from wsaios.server.rest.openai.errors import Refusal
from wsaios.server.rest.openai.routing import openai_routes
from wsaios.server.rest.routing import Call

routes: Final = openai_routes()


class ModelObject(msgspec.Struct):
    """A declared model. If its context window is known, it stands under both names that clients look for."""

    id: str
    object: Literal["model"] = "model"
    created: int = 0
    owned_by: str = "wsaios"
    context_length: int | msgspec.UnsetType = msgspec.UNSET
    max_model_len: int | msgspec.UnsetType = msgspec.UNSET


class ModelList(msgspec.Struct):
    """All declared models."""

    data: list[ModelObject]
    object: Literal["list"] = "list"


def handler_of(call: Call, model: str) -> str:
    """Return the handler of a declared model. Raise a 404 for any other name."""
    if not call.guard.offers(MODEL + model):
        raise Refusal(404, f"The model {model!r:.200} does not exist.", param="model", code="model_not_found")
    return MODEL + model


@routes.add("GET", "/models", Role.VIEWER)
async def openai_list_models(call: Call) -> ModelList:
    """List the declared models."""
    handlers = (name for name in call.guard.specs if name.startswith(MODEL) and call.guard.offers(name))
    names = [handler.removeprefix(MODEL) for handler in handlers]
    names.sort(key=lambda name: (name in call.gateway.models_listed_last, name))
    return ModelList(await asyncio.gather(*(_described(call, name) for name in names)))


@routes.add("GET", "/models/{model:path}", Role.VIEWER)
async def openai_get_model(call: Call, model: str) -> ModelObject:
    """Get a declared model."""
    handler_of(call, model)
    return await _described(call, model)


async def _described(call: Call, name: str) -> ModelObject:
    tokens = await call.gateway.context_window(name) or msgspec.UNSET
    return ModelObject(name, context_length=tokens, max_model_len=tokens)
