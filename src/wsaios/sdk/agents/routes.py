"""The APIs that the clients support, and how they differ."""

from typing import Final, NamedTuple

from wsaios.config.sections.models import ANTHROPIC, OPENAI
from wsaios.inference.formats.requests import CHAT, EMBEDDINGS, RESPONSES


class Route(NamedTuple):
    """One API.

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


ROUTES: Final = (
    Route("Chat Completions", CHAT, "/chat/completions", OPENAI, id_prefix="chatcmpl-", stream_end=b"data: [DONE]\n\n"),
    Route("Responses", RESPONSES, "/responses", OPENAI, id_prefix="resp_"),
    Route("embeddings", EMBEDDINGS, "/embeddings", OPENAI),
    Route("Messages", "/v1/messages", "/v1/messages", ANTHROPIC, is_translated=True),
)
