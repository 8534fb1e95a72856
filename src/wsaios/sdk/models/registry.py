"""Find models by name: declared ones, built-in ones, and the short forms for OpenAI-compatible servers."""

import inspect
import os
from collections.abc import Collection, Mapping
from typing import Any, Final

import msgspec

from wsaios.config.file import Config
from wsaios.config.models import OPENAI, ModelConfig, model_config
from wsaios.config.schema_file import read_schema
from wsaios.inference.custom import CustomModel
from wsaios.inference.openai.model import OpenAiModel
from wsaios.inference.openai.server import URL_VARIABLE
from wsaios.inference.weights import MINILM
from wsaios.kernel.errors import InvalidInput, UnknownModel
from wsaios.scheduler.runtime.log import Log
from wsaios.sdk.handler_import import import_function
from wsaios.sdk.models.handler import ServedModel

SHORT_FORM: Final = f"{OPENAI}:"
RUNNING: Final = 32
"""The default number of concurrent requests to a server. A class gets one call at a time: it may not be thread-safe."""


def is_short_form(name: str) -> bool:
    """Return whether a model's name has the form ``openai:NAME``."""
    return name.startswith(SHORT_FORM) and name != SHORT_FORM


def is_served(name: str, declared: Collection[str]) -> bool:
    """Return True for a declared name or a short form, and False for a built-in model.

    Raises:
        UnknownModel: it is none of these.
    """
    if name in declared or is_short_form(name):
        return True
    if name != MINILM:
        raise UnknownModel(name, [*{*declared, MINILM}, f"{SHORT_FORM}NAME"])
    return False


def declaration(backend: object, options: Mapping[str, Any]) -> tuple[ModelConfig, object]:
    """Validate the arguments of `Scheduler.add_model`. Returns the settings, and the class or instance if one is given.

    Raises:
        InvalidInput: names the argument.
    """
    if isinstance(backend, str):
        return model_config("", {"backend": backend, **options}), None
    kind = backend if inspect.isclass(backend) else type(backend)
    if not (hasattr(backend, "generate") or hasattr(backend, "embed")):
        raise InvalidInput("backend", f"{kind.__name__} has no method generate or embed")
    if kind is not backend and "options" in options:
        raise InvalidInput("options", "they go to the constructor, so give the class rather than an instance")
    return model_config("", {"backend": f"{kind.__module__}:{kind.__name__}", **options}), backend


class Models:
    """The models of one scheduler or batch run, apart from the built-in ones.

    Attributes:
        served: The models that have been added, by name.
    """

    def __init__(self, config: Config, log: Log) -> None:
        self.config = config
        self.served: dict[str, ServedModel] = {}
        self._log = log

    def add(self, name: str, config: ModelConfig, source: object = None) -> ServedModel:
        """Add a model, without importing or loading anything. `source` replaces the class that `config` names."""
        if isinstance(config.schema, str):
            config = msgspec.structs.replace(config, schema=read_schema(config.schema, self.config.folder))
        if config.backend == OPENAI:
            backend = OpenAiModel(name.removeprefix(SHORT_FORM), config, self._log.warning)
            model = ServedModel(name, config, backend, config.running or RUNNING)
        else:

            def find() -> object:
                return import_function(config.backend, self.config.folder, "backend") if source is None else source

            running = config.running or 1
            model = ServedModel(name, config, CustomModel(name, config, find, running), running)
        self.served[name] = model
        return model

    def find(self, name: str, base_url: str | None, running: int | None = None) -> ServedModel | None:
        """Add and return the model that a command names; None if it is built in. `running` overrides its setting.

        If there is a `base_url` or OPENAI_BASE_URL, any other name is a model on that server.

        Raises:
            UnknownModel: no model has this name.
        """
        config = self.config.models.get(name)
        if config is None:
            bare = name not in {"", MINILM, SHORT_FORM} and (base_url or os.environ.get(URL_VARIABLE))
            if not (bare or is_served(name, self.config.models)):
                return None
            config = ModelConfig(base_url=base_url)
        return self.add(name, msgspec.structs.replace(config, running=running or config.running))

    async def load(self) -> None:
        """Load all models now. Raises `ModelUnavailable` for the first that fails."""
        for model in self.served.values():
            await model.load()

    async def unload(self) -> None:
        """Unload all models. A failure is logged, so that the others are still unloaded."""
        for name, model in self.served.items():
            try:
                await model.unload()
            except Exception as error:  # noqa: BLE001  # user code
                self._log.warning(
                    "a model could not be unloaded", model=name, reason=f"{type(error).__name__}: {error}"
                )
