"""Reduce the logprobs of an answer to those of its label."""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Collection
from itertools import accumulate
from typing import Any, Final

from wsaios.definitions.labels import LABEL_KEY

_SPECIAL_TOKEN: Final = re.compile(r"<\S+>")
_DESCRIPTION: Final = r"(?:\**:\** | [-\u2013\u2014] | \().*\Z"
_IN_OBJECT: Final = re.compile(rf'"{LABEL_KEY}"\s*:\s*"(.+)"')


def label_logprobs(logprobs: Any, label: str, labels: Collection[str]) -> Any:
    """Return the logprobs of the tokens that spell the label, or all of them if those cannot be found.

    The other tokens, such as quotes and the JSON that a server enforces, say nothing about the choice of the label.
    `logprobs` may have the format of the chat API or of the completions API.
    """
    try:
        tokens = logprobs.get("tokens") or [entry["token"] for entry in logprobs["content"]]
        texts = [" " if _SPECIAL_TOKEN.fullmatch(token) else token for token in tokens]
    except AttributeError, KeyError, TypeError:
        return logprobs
    text = "".join(texts)
    words = r"\s+".join(map(re.escape, label.split()))
    # Tokens may split or escape a character, so the label's own spelling is not always among them.
    matches = [*re.finditer(rf"(?<!\w)({words})(?!\w)", text, re.IGNORECASE)] or [*_IN_OBJECT.finditer(text)]
    if not matches:
        return logprobs
    # A description that the model has copied may repeat the label, which was chosen before it.
    described = re.search(rf"^[-* ]*({words}){_DESCRIPTION}", text.rstrip(), re.IGNORECASE | re.MULTILINE)
    start, end = (described or matches[-1]).span(1)
    # If a longer label begins with this one, the next token decides between them.
    end += any(other != label and other.casefold().startswith(label.casefold()) for other in labels)
    ends = list(accumulate(map(len, texts)))
    # A server may give no text for a token with the first bytes of a character, although that token makes the choice.
    first = min(bisect_right(ends, start), bisect_left([0, *ends], start))
    own = slice(first, bisect_left(ends, end) + 1)
    return {name: value[own] if isinstance(value, list) else value for name, value in logprobs.items()}
