"""Read the cheap model's answer and its score from a result, and compare the answers of the two models.

Two texts agree even if they differ in case or in surrounding space, like "positive" and "Positive". A batch's results
should not mix the two, so a cheap answer that is kept is rewritten as the expensive model writes it. For that, a
cascade collects *spellings*: the expensive model's short answers, by their trimmed and case-folded form.

If the spelling of a kept answer is not known yet, its row waits until the expensive model has answered its own rows.
One of those may have the same answer.

With a schema, answers are compared as JSON. A row on which only the expensive model fails counts as an agreement.
"""

from math import fsum, isfinite
from typing import Any, Final, NamedTuple

import msgspec

NO_LOGPROBS: Final = "its answers have no logprobs"
_MAX_ANSWER_BYTES: Final = 1 << 16
"""The size limit of a cheap answer that can be kept.

The answer is written again with each change of its row, and two models are unlikely to agree on such a long one.
"""
_MAX_SPELLINGS: Final = 200
_MAX_SPELLING_BYTES: Final = 120
"""The limits on the spellings, which are written again with each change of their batch."""
_decode: Final = msgspec.json.Decoder().decode


class Scored(NamedTuple):
    """A cheap model's answer as JSON, and its log probability as `score`.

    If `score` is None, the answer cannot become the row's result, and `error` may say why.
    """

    answer: str = ""
    score: float | None = None
    error: str = ""


def read_answer(result: bytes) -> Scored:
    """Return the answer in the result of a call that asked for logprobs."""
    message = _decoded(result)
    if not _is_message(message):
        return Scored(error=NO_LOGPROBS)
    answer = msgspec.json.encode(message["content"])
    if message.get("tool_calls") or message["content"] is None or len(answer) > _MAX_ANSWER_BYTES:
        return Scored()
    score = _score(message.get("logprobs"))
    return Scored(error=NO_LOGPROBS) if score is None else Scored(answer.decode(), score)


def answers_agree(cheap: str, result: bytes, *, has_schema: bool) -> bool:
    """Return whether the cheap model's answer equals the expensive model's `result`.

    Without a schema, texts are compared after trimming and case folding. Anything else is compared as JSON values.
    """
    cheap_answer = _decoded(cheap.encode())
    expensive_answer = _decoded(result)
    if _is_message(expensive_answer) and not expensive_answer.get("tool_calls"):
        expensive_answer = expensive_answer["content"]
    if not has_schema and isinstance(cheap_answer, str) and isinstance(expensive_answer, str):
        return _folded(cheap_answer) == _folded(expensive_answer)
    return _is_same_json(cheap_answer, expensive_answer)


def label_in(result: bytes) -> str:
    """Return the label in the expensive model's result; empty if it has none."""
    value = _decoded(result)
    label = value["content"] if _is_message(value) else value
    return label if isinstance(label, str) else ""


def note_spelling(spellings: dict[str, str], result: bytes) -> None:
    """Add the expensive model's `result` to the spellings, unless they have that answer or are full."""
    if len(spellings) < _MAX_SPELLINGS and (text := _short_text(result)) is not None:
        spellings.setdefault(_folded(text), text)


def may_learn_spelling(spellings: dict[str, str], cheap: bytes) -> bool:
    """Return whether the cheap model's answer has no spelling yet, but is short enough and there is room for it."""
    text = _short_text(cheap)
    return text is not None and len(spellings) < _MAX_SPELLINGS and _folded(text) not in spellings


def respelled(spellings: dict[str, str], cheap: bytes) -> bytes:
    """Return the cheap model's answer as the expensive model spells it, if that is known."""
    text = _short_text(cheap)
    return cheap if text is None else msgspec.json.encode(spellings.get(_folded(text), text))


def _short_text(result: bytes) -> str | None:
    """Return the string in a JSON result, if it is one and is short enough for a spelling. Otherwise None."""
    value = _decoded(result) if len(result) <= _MAX_SPELLING_BYTES else None
    return value if isinstance(value, str) else None


def _folded(text: str) -> str:
    return text.strip().casefold()


def _is_same_json(first: Any, second: Any) -> bool:
    """Compare two JSON values. Unlike in Python, true does not equal 1, and false does not equal 0."""
    pairs = [(first, second)]
    while pairs:
        one, other = pairs.pop()
        if isinstance(one, dict) and isinstance(other, dict) and one.keys() == other.keys():
            pairs += ((one[name], other[name]) for name in one)
        elif isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
            pairs += zip(one, other, strict=True)
        elif isinstance(one, bool) != isinstance(other, bool) or one != other:
            return False
    return True


def _decoded(result: bytes) -> Any:
    try:
        return _decode(result)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return None


def _is_message(value: Any) -> bool:
    """Return whether a result is a whole chat message, and not only its content."""
    is_answer = isinstance(value, dict) and value.get("role") == "assistant" and "content" in value
    return is_answer and ("logprobs" in value or "tool_calls" in value)


def _score(logprobs: Any) -> float | None:
    """Return the sum of the tokens' log probabilities, or None if they are missing or invalid.

    `logprobs` may have the format of the chat API or of the completions API.
    """
    try:
        values = logprobs.get("token_logprobs") or [token["logprob"] for token in logprobs["content"]]
        total = fsum(values)
    except AttributeError, KeyError, TypeError, ValueError, OverflowError:
        return None
    return total if values and isfinite(total) else None
