"""The cheapest request that shows whether a model answers, for a batch submitted through ``/v1/batches``."""

from typing import Final

import msgspec

from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL
from wsaios.kernel.tasks.task import Batch, ModelSpec

_CHAT: Final = "/v1/chat/completions"
_EMBEDDINGS: Final = "/v1/embeddings"
_LOWEST_RESPONSES_LIMIT: Final = 16


def small_request(job: Batch, model: ModelSpec | None, serial: int) -> bytes:
    """Return the arguments of a request to the job's endpoint, as JSON.

    `serial` goes into its text, so that a proxy cannot answer from its cache while the server is down.
    """
    text = f"Test {serial}"
    bodies = {
        _CHAT: {"messages": [{"role": "user", "content": text}], "max_tokens": 1},
        _EMBEDDINGS: {"input": text},
        "/v1/completions": {"prompt": text, "max_tokens": 1},
        "/v1/responses": {"input": text, "max_output_tokens": _LOWEST_RESPONSES_LIMIT, "store": False},
        "/v1/rerank": {"query": text, "documents": [text]},
    }
    url = str(job.meta["openai_job"])
    if url not in bodies:
        # Release 0.7.0 did not record a job's endpoint.
        url = _EMBEDDINGS if model is not None and model.kind is EMBEDDING_MODEL else _CHAT
    return msgspec.json.encode({"url": url, "body": bodies[url]})
