"""Answers that end at a token limit which the request did not set, such as the server's own."""

from contextlib import suppress
from typing import Final

import msgspec

from wsaios.kernel.ports.model import UnusableAnswer
from wsaios.kernel.tasks.task import Failure

TOKEN_LIMIT_REASONS: Final = (
    *("length", "max_output_tokens"),  # OpenAI
    "max_tokens",  # Anthropic, Gemini
    "model_context_window_exceeded",  # Anthropic, GLM
    "model_length",  # Mistral
)
"""The finish reasons, in lower case, that say that a token limit ended an answer."""
CUT_AT_UNSET_LIMIT: Final = "the answer was cut off at a token limit that the request did not set"
BEFORE_ANSWER: Final = "\nAnswer: "
"""What separates the cause of an error from the answer that it quotes."""
_QUOTED_CHARS: Final = 1000


def quoted_answer(text: object) -> str:
    """Return the start of a failed answer's text, as a line for its error."""
    return f"{BEFORE_ANSWER}{text:.{_QUOTED_CHARS}}" if isinstance(text, str) and text else ""


def cut_off_failure(result: bytes) -> Failure:
    """Return the failure of a row or a step that has got such an answer. `result` is what it would have stored."""
    answer = None
    with suppress(msgspec.DecodeError):  # a very large result is only a reference
        answer = msgspec.json.decode(result)
    text = answer.get("content") if isinstance(answer, dict) else answer
    remedy = "set the parameter max_tokens, to get more or to accept answers that end there"
    return Failure(UnusableAnswer.__name__, f"{CUT_AT_UNSET_LIMIT}; {remedy}{quoted_answer(text)}")
