"""The handlers that need no code from the user: HTTP calls, callbacks and existing Celery tasks."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from wsaios.bootstrap.http_handler import HttpHandler
from wsaios.bootstrap.lanes import CALLBACK_LANE
from wsaios.bootstrap.settings import Settings, callback_keys, private_hosts
from wsaios.config.sections.celery_apps import CeleryApp
from wsaios.engines.callback import CALLBACK_OPTIONS, Callback
from wsaios.engines.local.tracker import Warn
from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.ports.log import Log
from wsaios.kernel.tasks.task import API_HANDLER, CALLBACK_HANDLER
from wsaios.registry.registry import Registry


class BuiltinHandlers:
    """Registers these handlers, and holds their connections.

    `leaving` returns whether running tasks are being left to the next leader of the ledger.
    """

    def __init__(self, registry: Registry, settings: Settings, log: Log, leaving: Callable[[], bool]) -> None:
        keys = callback_keys(settings)
        private = private_hosts(settings)
        self._api = HttpHandler(private)
        self._callback = Callback(keys, private=private)
        registry.add_handler(API_HANDLER, self._api)
        if keys:
            registry.add_handler(CALLBACK_HANDLER, self._callback, CALLBACK_OPTIONS, lane=CALLBACK_LANE)
        for name, function, options in _celery_handlers(registry.models.config.celery, log.warning, leaving):
            registry.add_handler(name, function, options)

    async def close(self) -> None:
        """Close the HTTP connections."""
        await self._api.close()
        await self._callback.close()


def _celery_handlers(
    apps: Mapping[str, CeleryApp], warn: Warn, leaving: Callable[[], bool]
) -> Iterator[tuple[str, Callable[..., Any], dict[str, Any]]]:
    """Yield the name, handler and options of each declared task. Raises `MissingExtra`.

    Celery is imported only if an application is declared.
    """
    for name, app in apps.items():
        try:
            from wsaios.engines.celery.existing import ExistingTasks  # noqa: PLC0415
        except ModuleNotFoundError as error:
            raise MissingExtra(f"{error.name}, which [celery.{name}] needs,", "celery") from error
        tasks = ExistingTasks(name, app, warn, leaving)
        for task in dict.fromkeys(app.tasks):
            yield task, tasks.handler(task), app.options
