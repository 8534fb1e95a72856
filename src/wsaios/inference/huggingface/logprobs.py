"""Log probabilities in the shape of OpenAI's chat API."""

from collections.abc import Callable
from typing import Any, Final, NamedTuple

NAN_SCORES: Final = "the model's scores are NaN; if it runs in float16, try the option dtype=float32"
_IMPOSSIBLE: Final = -9999.0
"""OpenAI's value for a very unlikely token. JSON has no infinity."""


class Scored(NamedTuple):
    """A chosen token or label with its log probability, and the likeliest ones with theirs."""

    token: int
    logprob: float
    likeliest: list[tuple[int, float]]


def scored(logprobs: Any, tokens: list[int], tops: list[int]) -> list[Scored]:
    """Look up each row's token and its `tops` likeliest in log probabilities of shape (n_rows, n_vocabulary)."""
    values, likeliest = logprobs.topk(min(max(tops), logprobs.shape[1]))
    chosen = logprobs[range(len(tokens)), tokens]
    rows = zip(tokens, chosen.tolist(), likeliest.tolist(), values.tolist(), tops, strict=True)
    return [
        Scored(token, logprob, list(zip(top_tokens[:top], top_values[:top], strict=True)))
        for token, logprob, top_tokens, top_values, top in rows
    ]


def entry_of(chosen: Scored, text_of: Callable[[int], str]) -> dict[str, Any]:
    """Return one item of ``logprobs.content``."""
    likeliest = [_token(text_of(token), logprob) for token, logprob in chosen.likeliest]
    return _token(text_of(chosen.token), chosen.logprob) | {"top_logprobs": likeliest}


def _token(text: str, logprob: float) -> dict[str, Any]:
    # A token that is part of a character has no text of its own.
    encoded = None if "\N{REPLACEMENT CHARACTER}" in text else list(text.encode())
    return {"token": text, "logprob": max(_IMPOSSIBLE, logprob), "bytes": encoded}
