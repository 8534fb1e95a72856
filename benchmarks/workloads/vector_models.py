"""Embedding models that take next to no time: a class of one's own, and the server of an embeddings API."""

import base64
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Final

import msgspec
import numpy as np
from numpy.typing import NDArray

_DISTINCT_VECTORS: Final = 4096
"""So many that a file gains nothing from their repeats."""


@cache
def _all_vectors(numbers: int) -> NDArray[np.float32]:
    return np.random.default_rng(1).standard_normal((_DISTINCT_VECTORS, numbers), dtype=np.float32) / 32


def text_of(row: int) -> str:
    """Return the text of a row."""
    return f"passage {row} about parcels and refunds"


def vectors_of(texts: Sequence[str], numbers: int) -> NDArray[np.float32]:
    """Return the vector of each `text_of`."""
    return _all_vectors(numbers)[[int(text.split()[1]) % _DISTINCT_VECTORS for text in texts]]


class Instant:
    """A model's class, whose vectors have so many numbers."""

    def __init__(self, numbers: int) -> None:
        self._numbers = numbers

    def embed(self, inputs: Sequence[Any]) -> NDArray[np.float32]:
        """Return a matrix, as a local model does."""
        return vectors_of([given.text for given in inputs], self._numbers)


class _Api(BaseHTTPRequestHandler):
    """Answers at ``/SOFTWARE/NUMBERS``. Its list of models names the software as their owner."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self._reply({"data": [{"id": "embed", "owned_by": self.path.split("/")[1]}]})

    def do_POST(self) -> None:
        body = msgspec.json.decode(self.rfile.read(int(self.headers["content-length"])))
        vectors = vectors_of(body["input"], int(self.path.split("/")[2]))
        if body.get("encoding_format") == "base64":
            embeddings = [base64.b64encode(vector.tobytes()).decode() for vector in vectors]
        else:
            embeddings = vectors.astype(float).round(10).tolist()
        data = [{"object": "embedding", "index": at, "embedding": vector} for at, vector in enumerate(embeddings)]
        self._reply({"object": "list", "data": data, "usage": {"prompt_tokens": 7 * len(data)}})

    def _reply(self, document: object) -> None:
        body = msgspec.json.encode(document)
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Log nothing."""


class _Server(ThreadingHTTPServer):
    request_queue_size = 128


@contextmanager
def embeddings_api() -> Iterator[str]:
    """Serve the API in threads of this process, and yield its address."""
    with _Server(("127.0.0.1", 0), _Api) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
