"""Check whether a provider's batch needs direct calls for its first rows, and whether its model takes them.

A batch of 100 rows or more starts with direct calls, three rows at a time, if it has a token limit and its model may
reason. That includes any model whose name is not known.
"""

import re
from collections.abc import Iterable
from typing import Final

import msgspec

from wsaios.config.sections.models import OPENAI
from wsaios.definitions.provider_batch_options import ANSWER_LIMITS
from wsaios.engines.provider.classify import cause_of
from wsaios.inference.endpoints.providers import PROVIDERS
from wsaios.inference.endpoints.server import AZURE_URL, for_online_calls, server_of
from wsaios.inference.formats.requests import CHAT, COMPLETIONS, EMBEDDINGS, INPUT_FIELDS
from wsaios.inference.openai.errors import ApiError
from wsaios.inference.provider_batches.host import Host
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.ports.model import ModelInput

_URLS: Final = {"chat": CHAT, "completions": COMPLETIONS, "embeddings": EMBEDDINGS}


def reasoning_may_use_up_limit(model: ServedModel, inputs: Iterable[ModelInput]) -> bool:
    """Return whether the model may reason about the first of these inputs that has a token limit."""
    for given in inputs:
        params = given.params if given.request is None else given.request.body
        if any(params.get(name) for name in ANSWER_LIMITS):
            return model.backend.reasons(params) is not False
    return False


async def online_refusal(host: Host, handler: str, *, always_ask: bool) -> str:
    """Return why no server of a handler's model takes direct calls; empty if one may.

    The servers are asked if the model names an online deployment, or with `always_ask`. The request has no input, so
    it costs nothing: a server that takes direct calls rejects only that request.
    """
    model = host.model(handler)
    endpoints = host.endpoints(handler)
    if model is None or model.config.backend != OPENAI:
        return ""
    hint = f"set online_model in the settings of {model.name} to a deployment of the same model that takes them"
    is_named = any(endpoint.online_model for endpoint in endpoints)
    if not is_named and len(endpoints) == 1 and re.search(AZURE_URL, endpoints[0].base_url):
        return f"Azure's batch deployments refuse direct calls; {hint}"
    url = _URLS[model.backend.api]
    refusal = ""
    if is_named or always_ask:
        for endpoint in endpoints:
            server = server_of(model.name, for_online_calls(endpoint), PROVIDERS[OPENAI], model.backend.key_function)
            body = msgspec.json.encode({"model": server.model, INPUT_FIELDS[url]: []})
            try:
                await host.http.send(server, url.removeprefix("/v1"), body)
            except (ApiError, OSError) as error:
                if cause_of(error) == Cause.ACCOUNT:
                    refusal = f"direct calls are refused ({error}); check the key, or {hint}"
                    continue
            return ""
    return refusal
