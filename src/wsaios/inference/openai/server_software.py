"""Recognize llama.cpp by a server's list of models."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from typing import Final

import msgspec

from wsaios.inference.endpoints.server import AZURE_URL, Server

ListModels = Callable[[Server], Awaitable[bytes]]
"""Returns the body of ``GET /models``, which is empty if the request has failed."""
_OPENAI_OR_AZURE: Final = re.compile(rf"^https://([\w-]+\.)?api\.openai\.com/|{AZURE_URL}")


class _Model(msgspec.Struct):
    id: str | None = None
    owned_by: str | None = None


class _ModelList(msgspec.Struct):
    data: list[_Model]


class ServerSoftware:
    """Looks up one server's software, and keeps the result.

    A failed look-up is repeated for each request while the server is down. A server that answers requests may have no
    list at all, so it is asked again only when the number of its answers has doubled.
    """

    def __init__(self) -> None:
        self._is_llama_cpp: bool | None = None
        self._lock = asyncio.Lock()
        self._look_ups = 0
        self._answers = 0
        self._answers_at_look_up = 0

    def note_answer(self) -> None:
        """Count a request that the server has answered."""
        self._answers += 1

    async def is_llama_cpp(self, server: Server, list_models: ListModels) -> bool:
        """Return whether the server is known to be llama.cpp. Concurrent calls share one look-up."""
        is_due = self._is_llama_cpp is None and self._answers >= 2 * self._answers_at_look_up
        if is_due and not _OPENAI_OR_AZURE.search(server.base_url):
            earlier_look_ups = self._look_ups
            async with self._lock:
                if self._look_ups == earlier_look_ups:
                    self._is_llama_cpp = _names_llama_cpp(await list_models(server), server.model)
                    self._look_ups += 1
                    self._answers_at_look_up = self._answers
        return bool(self._is_llama_cpp)


def _names_llama_cpp(body: bytes, name: str) -> bool | None:
    """Return whether llama.cpp owns the model of this name; None if `body` lists no models."""
    try:
        models = msgspec.json.decode(body, type=_ModelList).data
    except (msgspec.MsgspecError, ValueError, RecursionError):
        return None
    # A proxy lists the models of several servers. llama.cpp itself answers to any name, also one that it does not list.
    candidates = [model for model in models if model.id == name] or models
    return all(model.owned_by == "llamacpp" for model in candidates) if candidates else None
