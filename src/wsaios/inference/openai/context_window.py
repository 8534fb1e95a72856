"""Ask a model's servers how many tokens a request may have."""

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Final

from wsaios.config.addresses.provider_hosts import is_on_own_network, is_providers_own
from wsaios.config.sections.health import HealthConfig
from wsaios.inference.endpoints.server import Server
from wsaios.inference.openai.servers.server_software import context_window_in
from wsaios.kernel.errors import ModelUnavailable

_FRESH_S: Final = 30.0
_TIMEOUT_S: Final = 1.0
"""A client waits for the list of all models, so a frozen server must not delay it for long."""


def may_ask(base_url: str, health: HealthConfig | None) -> bool:
    """Return whether listing the models may send a request to this server.

    Any request wakes a hosted server that has scaled to zero, and its owner pays for that time. `health` is None if
    the model has no such setting.
    """
    if is_providers_own(base_url):
        return False
    return is_on_own_network(base_url) if health is None else health.check == "http"


class ContextWindow:
    """Keeps what each server has last said. `servers` returns them, or raises `ModelUnavailable`."""

    def __init__(self, servers: Callable[[], Sequence[Server]], health: HealthConfig | None) -> None:
        self._servers = servers
        self._health = health
        self._tokens: dict[tuple[str, str], int] = {}
        self._fresh_until_s = 0.0
        self._lock = asyncio.Lock()

    async def tokens(self) -> int | None:
        """Return the smallest window that any server gives; None if none does. Concurrent calls share one look-up."""
        async with self._lock:
            if time.monotonic() >= self._fresh_until_s:
                await self._look_up()
                self._fresh_until_s = time.monotonic() + _FRESH_S
        return min(self._tokens.values(), default=None)

    async def _look_up(self) -> None:
        from wsaios.inference.openai.client import HttpClient  # noqa: PLC0415  # aiohttp is slow to import

        try:
            servers = [server for server in self._servers() if may_ask(server.base_url, self._health)]
        except ModelUnavailable:
            return
        client = HttpClient(_TIMEOUT_S, lambda _: None)
        try:
            lists = await asyncio.gather(*map(client.list_models, servers))
        finally:
            await client.close()
        for server, listed in zip(servers, lists, strict=True):
            if (tokens := context_window_in(listed, server.model)) is not None:
                self._tokens[server.base_url, server.model] = tokens
