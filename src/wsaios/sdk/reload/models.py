"""Add, replace and remove the models of the configuration while calls are running."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from msgspec.structs import replace

from wsaios.config.convert import key_path
from wsaios.config.file import Config
from wsaios.config.sections.models import ModelConfig
from wsaios.definitions.calls import check_name
from wsaios.engines.invoke.verdicts import RetryAfter
from wsaios.inference.serving.registry import completed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.limit import TASKS, Limit
from wsaios.kernel.tasks.task import MODEL
from wsaios.registry.registry import Registry

_RETRY_S: Final = 5.0


class ModelChanges:
    """Keeps a node's models equal to those of the configuration. A model that has not changed stays loaded.

    `wanted` returns whether the handler with a given name runs on this node.
    """

    def __init__(self, registry: Registry, wanted: Callable[[str], bool]) -> None:
        self._registry = registry
        self._wanted = wanted

    @contextmanager
    def part(self, old: Config, new: Config) -> Iterator[None]:
        """Build the new models, and use them after the block; see `Part`."""
        registry = self._registry
        models = self._registry.models
        settings = {name: self._checked(name, old, new) for name in new.models if self._wanted(MODEL + name)}
        built = [
            models.build(name, config)
            for name, config in settings.items()
            if name not in models.served or replace(models.served[name].config, price=config.price) != config
        ]
        shares = [registry.reserved_share(model) for model in built]
        yield
        models.config = new
        for name in old.models.keys() - new.models.keys():
            if self._wanted(MODEL + name):
                self._remove(name)
        for model, share in zip(built, shares, strict=True):
            registry.put_model(model, share)
        for name, config in settings.items():
            # A new price alone is no reason to load a model again.
            models.served[name].config = config
        registry.refresh_models()

    def _checked(self, name: str, old: Config, new: Config) -> ModelConfig:
        path = key_path("models", name)
        registry = self._registry
        handler = check_name(path, MODEL + name)
        if name not in old.models and handler in registry.specs and handler in registry.handlers:
            raise InvalidInput(path, "a model of this name is already declared in code, or built in")
        try:
            return completed(name, new.models[name], new)
        except InvalidInput as error:
            raise InvalidInput(f"{path}.schema", str(error)) from None

    def _remove(self, name: str) -> None:
        """Refuse new tasks, and keep the waiting ones until the model is declared again."""
        handler = MODEL + name
        registry = self._registry
        registry.models.retire(name)
        spec = registry.specs[handler]
        registry.handlers.put_back(handler, None)
        registry.handlers.add(handler, _removed, lane=spec.lane, batched=True)
        registry.publish(replace(spec, limit=Limit(f"handler:{handler}", {TASKS: 0}), reserved_share=0.0))
        del registry.specs[handler]


async def _removed(rows: list[object]) -> list[RetryAfter]:
    """Answer calls that start all the same, because a stored limit overrides the handler's own."""
    return [RetryAfter(_RETRY_S, "the model was removed from the configuration")] * len(rows)
