"""Requests that rank documents by their relevance to a query, in the form that Cohere and Jina gave them."""

from typing import Any, Final

from wsaios.definitions.model_inputs import check_text
from wsaios.kernel.codec.json_errors import json_type_name
from wsaios.kernel.errors import InvalidInput

RERANK: Final = "/v1/rerank"
_MAX_TOP_N: Final = 10**9
"""llama.cpp reads the number into 32 bits."""


def check_rerank(body: dict[str, Any]) -> None:
    """Check the fields that all servers have. Raises `InvalidInput`, whose `field` starts with ``body.``."""
    check_text("body.query", body.get("query"))
    documents = body.get("documents")
    if not isinstance(documents, list) or not documents:
        raise InvalidInput("body.documents", "must be a non-empty list")
    for at, document in enumerate(documents):
        if not isinstance(document, str | dict):
            reason = f"must be a string or an object, not {json_type_name(document)}"
            raise InvalidInput(f"body.documents[{at}]", reason)
    top_n = body.get("top_n")
    if top_n is not None and not (type(top_n) is int and 0 <= top_n <= _MAX_TOP_N):
        raise InvalidInput("body.top_n", f"must be an integer from 0 to {_MAX_TOP_N:,}")


def rerank_messages(body: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the query and the documents of a valid request as messages, for estimates and previews."""
    documents = [{"role": "document", "content": document} for document in body["documents"]]
    return [{"role": "query", "content": body["query"]}, *documents]
