"""The handlers that need no code from the user: HTTP calls, callbacks and existing Celery tasks."""

from collections.abc import Callable

from wsaios.bootstrap.celery_apps import celery_handlers
from wsaios.bootstrap.http_handler import HttpHandler
from wsaios.bootstrap.lanes import CALLBACK_LANE
from wsaios.bootstrap.settings import Settings, callback_keys, private_hosts
from wsaios.engines.callback import CALLBACK_OPTIONS, Callback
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
        for name, function, options in celery_handlers(registry.models.config.celery, log.warning, leaving):
            registry.add_handler(name, function, options)

    async def close(self) -> None:
        """Close the HTTP connections."""
        await self._api.close()
        await self._callback.close()
