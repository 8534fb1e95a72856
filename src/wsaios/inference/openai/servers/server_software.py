"""Read a server's list of models: which software it runs, and how many tokens its model takes."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from enum import Enum, auto
from typing import Any, Final

import msgspec

from wsaios.inference.endpoints.server import AZURE_URL, Server

ListModels = Callable[[Server], Awaitable[bytes]]
"""Returns the body of ``GET /models``, which is empty if the request has failed."""
_LLAMA_CPP: Final = "llamacpp"
_OPENAI_OR_AZURE: Final = re.compile(rf"^https://([\w-]+\.)?api\.openai\.com/|{AZURE_URL}")


class Software(Enum):
    """The servers whose Responses API needs corrections, or that offer vectors in base64."""

    LLAMA_CPP = auto()
    OLLAMA = auto()
    VLLM = auto()
    OTHER = auto()


class _Model(msgspec.Struct):
    id: str | None = None
    owned_by: str | None = None
    max_model_len: Any = None  # vLLM, SGLang
    context_length: Any = None  # Together
    context_window: Any = None  # Groq
    meta: Any = None  # llama.cpp

    @property
    def window(self) -> int | None:
        """The tokens that a request may have. llama.cpp's ``n_ctx_train`` is no such limit, so it is not read."""
        of_slot = self.meta.get("n_ctx") if isinstance(self.meta, dict) else None
        given = (self.max_model_len, self.context_length, self.context_window, of_slot)
        return next((tokens for tokens in given if type(tokens) is int and tokens > 0), None)

    @property
    def is_of_ollama(self) -> bool:
        """Whether its owner is ``library``, or the publisher in a name such as ``hf.co/PUBLISHER/MODEL:TAG``."""
        *path, name = (self.id or "").split("/")
        return self.owned_by == "library" or (":" in name and path[-1:] == [self.owned_by])


class _ModelList(msgspec.Struct):
    data: list[_Model]


class ServerSoftware:
    """Looks up one server's software, and keeps the result.

    A failed look-up is repeated for each request while the server is down. A server that answers requests may have no
    list at all, so it is asked again only when the number of its answers has doubled.
    """

    def __init__(self) -> None:
        self._software: Software | None = None
        self._lock = asyncio.Lock()
        self._look_ups = 0
        self._answers = 0
        self._answers_at_look_up = 0

    def note_answer(self) -> None:
        """Count a request that the server has answered."""
        self._answers += 1

    async def find(self, server: Server, list_models: ListModels) -> Software:
        """Return what the server is known to be. Concurrent calls share one look-up."""
        is_due = self._software is None and self._answers >= 2 * self._answers_at_look_up
        if is_due and not _OPENAI_OR_AZURE.search(server.base_url):
            earlier_look_ups = self._look_ups
            async with self._lock:
                if self._look_ups == earlier_look_ups:
                    self._software = _software_in(await list_models(server), server.model)
                    self._look_ups += 1
                    self._answers_at_look_up = self._answers
        return self._software or Software.OTHER


def context_window_in(body: bytes, name: str) -> int | None:
    """Return the context window that a list of models gives for the model of this name; None if it gives none."""
    models = _candidates(body, name)
    if len(models) == 1 and (models[0].id == name or models[0].owned_by == _LLAMA_CPP):
        return models[0].window
    return None


def _software_in(body: bytes, name: str) -> Software | None:
    """Return the software that serves the model of this name; None if `body` lists no models."""
    models = _candidates(body, name)
    if not models:
        return None
    if all(model.owned_by == _LLAMA_CPP for model in models):
        return Software.LLAMA_CPP
    if all(model.owned_by == "vllm" for model in models):
        return Software.VLLM
    return Software.OLLAMA if all(model.is_of_ollama for model in models) else Software.OTHER


def _candidates(body: bytes, name: str) -> list[_Model]:
    """Return the listed models of this name, or else all.

    A proxy lists the models of several servers. llama.cpp answers to any name, and Ollama to one without its tag.
    """
    try:
        models = msgspec.json.decode(body, type=_ModelList).data
    except msgspec.MsgspecError, ValueError, RecursionError:
        return []
    return [model for model in models if model.id == name] or models
