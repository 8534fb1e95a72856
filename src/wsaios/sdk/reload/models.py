"""Add, replace and remove the models of the configuration while calls are running."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from msgspec.structs import replace

from wsaios.config.convert import key_path
from wsaios.config.file import Config
from wsaios.config.models import ModelConfig
from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.invoke.verdicts import RetryAfter
from wsaios.inference.serving.handler import ServedModel
from wsaios.inference.serving.registry import Models, completed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.limit import TASKS, Limit
from wsaios.kernel.task import MODEL, HandlerSpec
from wsaios.scheduler.planning.calls import check_name

_RETRY_S: Final = 5.0


class ModelChanges:
    """Keeps a node's models equal to those of the configuration. A model that has not changed stays loaded.

    Attributes:
        wanted: Returns whether the model with this name runs on this node.
        reserved_share: Returns the share of a model's calls to keep free for online calls, or rejects the model.
    """

    def __init__(
        self,
        models: Models,
        handlers: Handlers,
        specs: dict[str, HandlerSpec],
        install: Callable[[ServedModel], None],
        register: Callable[[HandlerSpec], None],
    ) -> None:
        """Use `install` to make a model a handler, and `register` to tell the scheduler of a handler's new spec."""
        self.wanted: Callable[[str], bool] = lambda _: True
        self.reserved_share: Callable[[str, ServedModel], float] = lambda *_: 0.0
        self._models = models
        self._handlers = handlers
        self._specs = specs
        self._install = install
        self._register = register

    @contextmanager
    def part(self, old: Config, new: Config) -> Iterator[None]:
        """Build the new models, and use them after the block; see `Part`."""
        models = self._models
        settings = {name: self._checked(name, old, new) for name in new.models if self.wanted(name)}
        built = [
            models.build(name, config)
            for name, config in settings.items()
            if name not in models.served or replace(models.served[name].config, price=config.price) != config
        ]
        shares = [self.reserved_share(model.name, model) for model in built]
        yield
        models.config = new
        for name in old.models.keys() - new.models.keys():
            if self.wanted(name):
                self._remove(name)
        for model, share in zip(built, shares, strict=True):
            models.retire(model.name)
            models.served[model.name] = model
            self._handlers.put_back(MODEL + model.name, None)
            self._install(model)
            model.limits.reserve(share)
        for name, config in settings.items():
            # A new price alone is no reason to load a model again.
            models.served[name].config = config

    def _checked(self, name: str, old: Config, new: Config) -> ModelConfig:
        path = key_path("models", name)
        if name not in old.models and check_name(path, MODEL + name) in self._specs and MODEL + name in self._handlers:
            raise InvalidInput(path, "a model of this name is already declared in code, or built in")
        try:
            return completed(name, new.models[name], new)
        except InvalidInput as error:
            raise InvalidInput(f"{path}.schema", str(error)) from None

    def _remove(self, name: str) -> None:
        """Refuse new tasks, and keep the waiting ones until the model is declared again."""
        handler = MODEL + name
        self._models.retire(name)
        spec = self._specs[handler]
        self._handlers.put_back(handler, None)
        self._handlers.add(handler, _removed, lane=spec.lane, batched=True)
        self._register(replace(spec, limit=Limit(f"handler:{handler}", {TASKS: 0}), reserved_share=0.0))
        del self._specs[handler]


async def _removed(rows: list[object]) -> list[RetryAfter]:
    """Answer calls that start all the same, because a stored limit overrides the handler's own."""
    return [RetryAfter(_RETRY_S, "the model was removed from the configuration")] * len(rows)
