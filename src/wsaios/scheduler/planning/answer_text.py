"""Find the JSON values in a model's text."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

import msgspec

_MAX_OPENINGS: Final = 1000
_FENCED: Final = re.compile(r"```(?:json)?(.*?)```", re.DOTALL | re.IGNORECASE)
_OPENING: Final = re.compile(r"[{\[]")
_STRING_OR_BRACKET: Final = re.compile(r'"(?:[^"\\\n]|\\.)*+"?|[{}\[\]]')


def json_values(text: str) -> Iterator[Any]:
    """Yield the whole text as JSON, then the values in its code fences and outermost brackets, the last one first.

    A part of broken JSON is not yielded, because it must not pass for the whole answer.
    """
    yield from _decoded(text)
    spans = [found.span(1) for found in _FENCED.finditer(text)]
    at = earliest_end = 0
    for count in range(_MAX_OPENINGS + 1):
        if (opening := _OPENING.search(text, at)) is None:
            break
        if count == _MAX_OPENINGS or (end := _closing(text, opening.start())) is None:
            # The rest cannot be read. If it has more brackets, it may have an answer that replaces the earlier ones.
            earliest_end = opening.end() if _OPENING.search(text, opening.end()) else 0
            break
        spans.append((opening.start(), at := end))
    for start, end in sorted(spans, key=lambda span: -span[1]):
        if end >= earliest_end:
            yield from _decoded(text[start:end])


def _closing(text: str, start: int) -> int | None:
    """Return the position after the bracket that closes the one at `start`, or None if there is none."""
    depth = 0
    for token in _STRING_OR_BRACKET.finditer(text, start):
        depth += (token[0] in "{[") - (token[0] in "}]")
        if not depth:
            return token.end()
    return None


def _decoded(text: str) -> Iterator[Any]:
    with suppress(msgspec.MsgspecError, ValueError, RecursionError):
        yield msgspec.json.decode(text)
