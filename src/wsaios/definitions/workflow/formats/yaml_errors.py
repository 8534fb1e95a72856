"""Explain a YAML syntax error by its usual cause, which the parser's message does not name."""

import re
from typing import Final

from wsaios.definitions.workflow.finding import Finding

_TAB: Final = "a tab is used for indentation; use spaces"
_QUOTES: Final = "put the whole text in quotes"
_KEY: Final = re.compile(r"""[ -]*(?:[\w.-]+|"[^"]*"|'[^']*'):[ \t]+\S""")
_BY_PROBLEM: Final = {
    "escape": "a backslash in double quotes starts an escape; double it, or use single quotes",
    "hexdecimal": "a backslash in double quotes starts an escape; double it, or use single quotes",
    "could not find expected ':'": "a key needs a colon and a space after it",
}


def syntax_finding(text: str, error: Exception) -> Finding:
    """Return the finding for an error that the parser raised for `text`."""
    mark = getattr(error, "problem_mark", None) or getattr(error, "context_mark", None)
    parts = [getattr(error, "context", None), getattr(error, "problem", None) or getattr(error, "reason", None)]
    reason = ", ".join(str(part) for part in parts if part) or "the text cannot be parsed"
    offset = mark.index if mark is not None else getattr(error, "position", 0)
    cause = _cause(reason, text[text.rfind("\n", 0, offset) + 1 : offset], text[offset : offset + 1])
    message = f"invalid YAML: {cause} ({reason})" if cause else f"invalid YAML: {reason}"
    return Finding((), "syntax", message, offset=offset)


def _cause(reason: str, before: str, here: str) -> str:
    """Return the cause, given the line up to the error and the character there; empty if it is not known."""
    if "tab character" in reason or here == "\t":
        return _TAB
    if "mapping values are not allowed" in reason:
        if _KEY.match(before):
            return f"a text that contains ': ' or ends with a colon needs quotes; {_QUOTES}"
        return "this key is indented too far, the key above lacks its colon, or a text with ': ' needs quotes"
    if "cannot start any token" in reason:
        return f"a text that starts with {here!r} needs quotes"
    return _other_cause(reason, before)


def _other_cause(reason: str, before: str) -> str:
    if "flow" in reason and before.endswith("$"):
        return f"inside {{ }} or [ ], a text that contains ${{ … }} needs quotes; {_QUOTES}"
    if "block" in reason and "did not find expected" in reason:
        if before.strip():
            return f"a text that starts with a quote or a bracket and continues after it needs quotes; {_QUOTES}"
        return "the indentation of this line matches no line above it"
    if "quoted scalar" in reason and "end of stream" in reason:
        return "a quote is not closed"
    return next((cause for problem, cause in _BY_PROBLEM.items() if problem in reason), "")
