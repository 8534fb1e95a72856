"""A user's own class inside a worker process."""

import asyncio
import pkgutil
import sys
from typing import Any

from wsaios.config.sections.models import ModelConfig
from wsaios.inference.custom import CustomModel
from wsaios.inference.worker.child import Call, Job


class CustomRunner:
    """Implements `Runner` with the class `backend`, whose module is looked for in `folder` first."""

    def __init__(self, backend: str, folder: str, options: dict[str, Any]) -> None:
        sys.path.insert(0, folder)
        config = ModelConfig(backend=backend, options=options)
        self._model = CustomModel(backend, config, pkgutil.resolve_name(backend), 1)
        self._loop = asyncio.Runner()
        self._loop.run(self._model.create())

    def placement(self) -> None:
        """Return None, since a class doesn't say where it runs."""

    def prepare(self, call: Call) -> Job:
        """Return the job that calls the instance. A stream gets the whole text as one piece."""
        method = self._model.embed if call.method == "embed" else self._model.generate
        return lambda: self._loop.run(method(call.inputs))
