"""The models that a plan's functions can call. They are in the configuration, and no part of the plan."""

from collections.abc import Iterable
from contextlib import suppress

from msgspec.structs import replace

from wsaios.batches.plan.planner import BatchPlan
from wsaios.bootstrap.log import StderrLog
from wsaios.config.file import Config, read_config
from wsaios.inference.serving.fingerprints import fingerprints_of
from wsaios.kernel.batches.reuse import model_and_server
from wsaios.kernel.errors import InputError, WsaiosError
from wsaios.kernel.tasks.task import MODEL
from wsaios.registry.registry import Registry


def declared_config(plan: BatchPlan) -> Config | InputError:
    """Return the whole configuration, or why it cannot be read. The plan of a function has only the plugins from it."""
    try:
        config = read_config(plan.request.config, plan.folder)
    except InputError as error:
        return error
    return replace(config, models=config.models | plan.models.config.models)


def declared_models(plan: BatchPlan, handlers: Iterable[str]) -> dict[str, str]:
    """Return the `model_and_server` that each of these handlers has now, if it is a stage or can be declared."""
    config = declared_config(plan)
    if isinstance(config, InputError):
        return {}
    models = Registry(config, plan.registry.lanes, StderrLog(), routes={}).models
    current = {}
    for handler in handlers:
        name = handler.removeprefix(MODEL)
        if handler in plan.request.stages:
            current[handler] = model_and_server(plan.registry.specs[handler].fingerprints)
        elif name in config.models:
            with suppress(WsaiosError):  # a row that calls it would report that
                model = models.add(name, config.models[name], plan.models.sources.get(name))
                model.backend.find()
                current[handler] = model_and_server(fingerprints_of(model, config.folder))
    return current
