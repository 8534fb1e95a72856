"""Find the literals of ``duration`` that the library refuses, or of which it silently reads only the beginning."""

import re
from collections.abc import Iterator
from typing import Final

from wsaios.kernel.errors import ExpressionFailed
from wsaios.kernel.expression import Expressions
from wsaios.scheduler.expressions.scan import tokens_of

_DURATION: Final = re.compile(r"-?(0|([-+]?(\d+(\.\d*)?|\.\d+)([eE][-+]?\d+)?(ns|us|ms|s|m|h))+)\s*", re.ASCII)
_ADVICE: Final = "use the units h, m, s, ms, us and ns without spaces, as in '1h30m'"


def duration_warnings(source: str, language: Expressions) -> Iterator[str]:
    """Yield a warning for each such literal in a valid expression."""
    tokens = tokens_of(source)
    for name, opening, literal, closing in zip(tokens, tokens[1:], tokens[2:], tokens[3:], strict=False):
        if (name.text, opening.text, literal.kind, closing.text) != ("duration", "(", "text", ")"):
            continue
        call = f"duration({literal.text})"
        try:
            meaning = language.compile(f"string({call})").evaluate({})
            text = language.compile(literal.text).evaluate({})
        except ExpressionFailed:
            yield f"{call} is not a valid duration; {_ADVICE}"
        else:
            if not _DURATION.fullmatch(str(text)):
                yield f"{call} means {meaning}, because the rest of the text is ignored; {_ADVICE}"
