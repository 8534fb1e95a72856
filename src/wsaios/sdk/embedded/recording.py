"""A scheduler that only records what plugins register with it."""

from collections.abc import Callable
from typing import Any

from wsaios.config.file import Config
from wsaios.registry.registry import Registrations
from wsaios.sdk.embedded.scheduler import Scheduler, view_of


class RecordingScheduler(Scheduler):
    """The scheduler that plugins are given. It is never started."""

    def __init__(self, config: Config) -> None:
        self.recorded = Registrations()
        super().__init__("sqlite:///:memory:", config=config.file)

    def add_handler(self, name: str, function: Callable[..., Any], **options: Any) -> None:
        """Check and record a handler."""
        super().add_handler(name, function, **options)
        self.recorded.functions[name] = function, options

    def add_model(self, name: str, backend: object = None, **options: Any) -> None:
        """Check and record a model."""
        super().add_model(name, backend, **options)
        self.recorded.models[name] = view_of(self).registry.models.served[name].config
        self.recorded.sources[name] = options.get("api_key_function") if isinstance(backend, str | None) else backend
