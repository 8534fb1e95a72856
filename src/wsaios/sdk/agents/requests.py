"""Read a client's HTTP request, and refuse whatever the declared model would drop or the ledger must not hold.

To take another of OpenAI's APIs, first make sure that a model's task accepts it as a whole request
(`inference/formats/requests.py`). Then add a row to `_ROUTES`, and a test to
`tests/integration/sdk/agents/test_requests.py`.

If the API has tool calls in a new format, teach `sdk/agents/turns.py` to read them, so that a marked tool is matched
with the answer that asked for it. If it has a new field for messages or instructions, add that to `request_parts.py`.
Don't change the digest of any request that is already supported, or waiting tasks would buy their answers again.

Version 2 of the ``anthropic`` package sends the API version ``2026-10-21``, which is accepted although the model may
use ``2023-06-01``. Both have the same defaults, answers and usage. The newer one only rejects more: sampling
parameters, documents in an assistant's message, and citations in a user's.
"""

import os
from functools import cache
from importlib.util import find_spec
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl

import msgspec

from wsaios.config.sections.models import ANTHROPIC, OPENAI
from wsaios.inference.endpoints.connections import header_digest, url_digest, version_digest
from wsaios.inference.endpoints.providers import PROVIDERS
from wsaios.inference.formats.requests import CHAT, EMBEDDINGS, RESPONSES
from wsaios.inference.messages_api.to_chat import chat_request, check_answerable
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.storage.blobs import without_url_heads
from wsaios.kernel.tasks.task import ModelSpec
from wsaios.sdk.agents.credentials import refuse_credentials
from wsaios.sdk.agents.http_library import httpx

KEY_HEADERS: Final = ("authorization", "x-api-key", "api-key")
_OWN_HEADERS: Final = frozenset(
    {
        *KEY_HEADERS,
        *("host", "accept", "accept-encoding", "connection", "content-length", "content-type", "user-agent"),
        *("traceparent", "tracestate", "baggage", "sentry-trace"),
    }
)
_OWN_HEADER_PREFIXES: Final = ("x-stainless-", "x-datadog-")
"""These headers and `_OWN_HEADERS` describe the client, its connection or its trace, and ask nothing of the model."""
_VERSION_HEADER: Final = "anthropic-version"
_REFUSED: Final = {
    "background": "is not supported; leave it out, since the request already runs as a task of its own",
    "thread": "is not supported; send the whole conversation, as tool_runner() does if you pass it thread=False",
}


class Route(NamedTuple):
    """One of the APIs that the clients support.

    Attributes:
        name: What messages call it.
        url: Its path. It is part of a request's digest, so it must not change.
        path_end: What the package appends to a client's base URL.
        provider: The provider whose package sends it, and whose default URL a client may have.
        id_prefix: If this is set, an answer without an id gets one that starts with it.
        stream_end: What follows the last event of a stream.
        is_translated: It has Anthropic's format, and the model's task gets it as a chat request.
    """

    name: str
    url: str
    path_end: str
    provider: str
    id_prefix: str = ""
    stream_end: bytes = b""
    is_translated: bool = False


_ROUTES: Final = (
    Route("Chat Completions", CHAT, "/chat/completions", OPENAI, id_prefix="chatcmpl-", stream_end=b"data: [DONE]\n\n"),
    Route("Responses", RESPONSES, "/responses", OPENAI, id_prefix="resp_"),
    Route("embeddings", EMBEDDINGS, "/embeddings", OPENAI),
    Route("Messages", "/v1/messages", "/v1/messages", ANTHROPIC, is_translated=True),
)


class ModelRequest(NamedTuple):
    """A request to one of the supported APIs.

    Attributes:
        body: What was sent, without the fields in `streaming`.
        streaming: ``stream`` and ``stream_options``, which affect only how the answer is delivered.
    """

    route: Route
    model: str
    body: dict[str, Any]
    streaming: dict[str, Any]


def read_request(sent: httpx.Request) -> ModelRequest:
    """Decode a request. Raises `InvalidInput` if it is not for a model, or holds a credential."""
    path = sent.url.path
    route = next((route for route in _ROUTES if path.endswith(route.path_end)), None)
    if route is None or sent.method != "POST":
        *names, last_name = (supported.name for supported in _ROUTES)
        reason = (
            f"{sent.method} {path:.200} is not supported, only {', '.join(names)} and {last_name}; "
            "send it with an ordinary client, inside a step"
        )
        raise InvalidInput("request", reason)
    try:
        body = msgspec.json.decode(without_url_heads(sent.content), type=dict[str, Any])
    except msgspec.MsgspecError as error:
        raise InvalidInput("request", f"its body is not a JSON object: {error}") from None
    model = body.get("model")
    if not (isinstance(model, str) and model):
        raise InvalidInput("model", "pass the name of a model that is declared with add_model or in wsaios.toml")
    for name, reason in _REFUSED.items():
        if body.get(name):
            raise InvalidInput(name, reason)
    refuse_credentials(body)
    streaming: dict[str, Any] = {name: body.pop(name) for name in ("stream", "stream_options") if name in body}
    return ModelRequest(route, model, body, streaming)


def check_connection(sent: httpx.Request, request: ModelRequest, spec: ModelSpec) -> None:
    """Raise `InvalidInput` if the client has a URL, a query or a header that the declared model lacks."""
    declaration = f"the declaration of the model {request.model!r}"
    provider = PROVIDERS[request.route.provider]

    declared = spec.connections or ()
    path = sent.url.path.removesuffix(request.route.url.removeprefix("/v1"))
    server = f"{sent.url.scheme}://{sent.url.netloc.decode()}{path}"
    # A client that was given no URL leaves the choice to the declaration.
    defaults = (f"https://{provider.host}", os.environ.get(provider.url_variable, ""))
    if url_digest(server) not in {*declared, *map(url_digest, defaults)}:
        reason = f"the client's {server:.200} is not in {declaration}; declare a model with that base_url"
        raise InvalidInput("base_url", reason)
    for name, value in parse_qsl(sent.url.query.decode(), keep_blank_values=True):
        # Anthropic's client adds `beta` for its beta methods, whose features are in a header.
        if (name, value) != ("beta", "true") and version_digest(name, value) not in declared:
            reason = f"{name:.200} cannot be passed on; move it from the client to the base_url in {declaration}"
            raise InvalidInput("extra_query", reason)
    for header, value in sent.headers.items():
        if header in _OWN_HEADERS or header.startswith(_OWN_HEADER_PREFIXES):
            continue
        if header == _VERSION_HEADER and value in _default_versions():
            continue
        variables = (variable for variable, content in os.environ.items() if content.strip() == value)
        if not any(header_digest(header, variable) in declared for variable in variables):
            reason = f"the header {header!r:.80} cannot be passed on; move it to headers_env in {declaration}"
            raise InvalidInput("headers", reason)


@cache
def _default_versions() -> frozenset[str]:
    """Return the versions of Anthropic's API that the program has not chosen: ours, and that of the package."""
    versions = {PROVIDERS[ANTHROPIC].headers[_VERSION_HEADER]}
    if find_spec("anthropic") is not None:
        from anthropic import Anthropic  # noqa: PLC0415  # it is optional, and slow to import

        unconnected = httpx.Client(transport=httpx.BaseTransport(), trust_env=False)
        versions.add(str(Anthropic(api_key="unused", http_client=unconnected).default_headers[_VERSION_HEADER]))
    return frozenset(versions)


def child_arguments(request: ModelRequest, spec: ModelSpec) -> dict[str, Any]:
    """Return the arguments of the model's task. Raises `InvalidInput` if a part of the request would be left out."""
    if not request.route.is_translated:
        return {"url": request.route.url, "body": request.body}
    chat = chat_request(request.body, spec.chat_model)
    check_answerable(request.body, chat)
    if chat.left_out:
        reason = (
            f"the model {request.model!r} cannot be given {', '.join(chat.left_out):.200}; leave that out, or send "
            "this request with an ordinary client, inside a step"
        )
        raise InvalidInput("request", reason)
    return {"url": CHAT, "body": chat.body}
