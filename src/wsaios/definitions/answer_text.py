"""Find the JSON values in a model's text."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.codec.foreign_json import decode_foreign
from wsaios.kernel.codec.json_nesting import is_too_deep

_MAX_OPENINGS: Final = 1000
_FENCED: Final = re.compile(r"```(?:json)?(.*?)```", re.DOTALL | re.IGNORECASE)
_OPENING: Final = re.compile(r"[{\[]")
_STRING_OR_BRACKET: Final = re.compile(r'"(?:[^"\\\n]|\\.)*+"?|[{}\[\]]')
_START_OF_JSON: Final = re.compile(r'[{\[]\s*["\d-]')
_EMPTY_OR_CITATION: Final = re.compile(r"\[\s*\d{0,3}\s*\]|\{\s*\}")
_LEAD_CHARS: Final = 40
_INTRODUCTIONS: Final = ("\n", ":", "\uff1a", "```", "```json")


class Found(NamedTuple):
    """A JSON value. It `may_be_prose` if it is empty or like the citation ``[1]``, and stands inside a sentence."""

    value: Any
    may_be_prose: bool = False


def json_values(text: str) -> Iterator[Found]:
    """Yield the whole text as JSON, then the values in its code fences and outermost brackets, the last one first.

    A part of broken JSON is not yielded, because it must not pass for the whole answer.
    """
    yield from map(Found, _decoded(text))
    spans = [match.span(1) for match in _FENCED.finditer(text)]
    at = earliest_end = 0
    for count in range(_MAX_OPENINGS + 1):
        if (opening := _OPENING.search(text, at)) is None:
            break
        if count == _MAX_OPENINGS or (end := _closing(text, opening.start())) is None:
            earliest_end = opening.end() if _may_correct(text, opening.start()) else 0
            break
        spans.append((opening.start(), at := end))
    for start, end in sorted(spans, key=lambda span: -span[1]):
        if end >= earliest_end:
            may_be_prose = _is_in_sentence(text, start) and bool(_EMPTY_OR_CITATION.fullmatch(text, start, end))
            yield from (Found(value, may_be_prose) for value in _decoded(text[start:end]))


def _may_correct(text: str, start: int) -> bool:
    """Return whether the unreadable rest of a text may hold an answer that replaces the earlier ones.

    It does not if it only goes on to repeat an answer, as small models do until they reach the token limit.
    """
    before = text[:start].rstrip()
    rest = text[start:].rstrip()
    may_hold_json = _START_OF_JSON.match(rest) or _OPENING.search(rest, 1)
    is_repetition = rest in before and before.endswith(("}", "]", "```json"))
    return bool(may_hold_json) and not is_repetition


def _is_in_sentence(text: str, start: int) -> bool:
    """Return whether this position follows other text on its line, with no colon or code fence in between."""
    lead = text[max(0, start - _LEAD_CHARS) : start].rstrip(" \t")
    return bool(lead) and not lead.endswith(_INTRODUCTIONS)


def _closing(text: str, start: int) -> int | None:
    """Return the position after the bracket that closes the one at `start`, or None if there is none."""
    depth = 0
    for token in _STRING_OR_BRACKET.finditer(text, start):
        depth += (token[0] in "{[") - (token[0] in "}]")
        if not depth:
            return token.end()
    return None


def _decoded(text: str) -> Iterator[Any]:
    if is_too_deep(text):
        return
    with suppress(msgspec.MsgspecError, ValueError, RecursionError):
        yield decode_foreign(text)
