"""The kinds of model. Each says what its models take, what they give and what they refuse."""

from typing import Final

import msgspec


class ModelKind(msgspec.Struct, frozen=True, kw_only=True):
    """What all models of one kind have in common.

    Attributes:
        noun: How messages name such a model.
        apis: The values of a model's setting ``api`` that make it one of this kind. The first is the usual one.
        urls: The whole requests that it answers. The first is the usual one.
        forwards_any_url: Whether a model on a server is also sent requests for other URLs, for its server to judge.
        only_whole_requests: Whether it refuses a row that is not a whole request, because one text is not enough.
        input_name: The argument that has a row's text.
        method: The method of the `Model` port that answers its inputs.
        output: What it computes, as messages name it. Only a model that writes text takes conversations.
        refused_options: The options of a batch that cannot take effect on it.
    """

    noun: str
    apis: tuple[str, ...]
    urls: tuple[str, ...]
    forwards_any_url: bool = False
    only_whole_requests: bool = False
    input_name: str
    method: str
    output: str
    refused_options: tuple[str, ...] = ()

    @property
    def writes_text(self) -> bool:
        """Whether it answers a prompt or a conversation with text."""
        return self.output == "text"


# The kind of a server's model may be only a guess from its name, so these two leave whole requests to the server.
LANGUAGE_MODEL: Final = ModelKind(
    noun="a language model",
    apis=("chat", "completions"),
    urls=("/v1/chat/completions", "/v1/completions", "/v1/responses"),
    forwards_any_url=True,
    input_name="prompt",
    method="generate",
    output="text",
)
EMBEDDING_MODEL: Final = ModelKind(
    noun="an embedding model",
    apis=("embeddings",),
    urls=("/v1/embeddings",),
    forwards_any_url=True,
    input_name="text",
    method="embed",
    output="vectors",
    refused_options=("system", "fields", "schema", "attach", "multi_label"),
)
RERANKER: Final = ModelKind(
    noun="a reranker",
    apis=("rerank",),
    urls=("/v1/rerank",),
    only_whole_requests=True,
    input_name="query",
    method="generate",
    output="relevance scores",
    refused_options=("system", "fields", "schema", "labels", "multi_label", "attach", "prompt", "provider_batch"),
)
KIND_OF_API: Final = {api: kind for kind in (LANGUAGE_MODEL, EMBEDDING_MODEL, RERANKER) for api in kind.apis}
