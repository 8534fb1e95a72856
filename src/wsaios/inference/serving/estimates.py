"""Estimate the tokens of a request and of its answer from their text, where the server reports none."""

import json
from collections.abc import Iterator
from typing import Final

from wsaios.definitions.model_inputs import estimate_text_tokens, estimate_tokens
from wsaios.kernel.ports.model import ModelInput

_READ_BY_THE_MODEL: Final = ("tools", "functions", "instructions")
_GENERATED: Final = frozenset(
    {"content", "text", "delta", "refusal", "arguments", "reasoning", "reasoning_content", "thinking"}
)
"""The fields of a response or a chunk whose strings the model has written."""
_MAX_DEPTH: Final = 8


def estimate_input(given: ModelInput) -> int:
    """Estimate the input tokens of a request, including its tools. Images and documents are left out."""
    extras = [given.params[name] for name in _READ_BY_THE_MODEL if given.params.get(name)]
    text = json.dumps(extras, ensure_ascii=False, default=str) if extras else ""
    return max(1, estimate_tokens(given) + estimate_text_tokens(text))


def estimate_output(value: object) -> int:
    """Estimate the output tokens of a text, a whole response or a chunk. A vector has none."""
    if isinstance(value, dict):
        # The `data` of embeddings is large and holds no text. The `results` of a reranker may repeat its documents.
        return estimate_text_tokens("".join(_texts({**value, "data": None, "results": None}, "", _MAX_DEPTH)))
    return estimate_text_tokens(value) if isinstance(value, str) else 0


def _texts(value: object, field: str, depth: int) -> Iterator[str]:
    if isinstance(value, str) and field in _GENERATED:
        yield value
    elif isinstance(value, dict) and depth:
        for name, child in value.items():
            yield from _texts(child, name, depth - 1)
    elif isinstance(value, list) and depth:
        for child in value:
            yield from _texts(child, field, depth - 1)
