"""Write the formatting that changes what a text means: raised, lowered and struck-out characters.

A reader encloses such text in one of the markers, and calls `with_formatting` on a whole paragraph or page. The markers
are Unicode's noncharacters, which documents do not contain.
"""

import re
from typing import Final

RAISED: Final = "\ufdd0"
LOWERED: Final = "\ufdd1"
STRUCK: Final = "\ufdd2"
_SIGNS: Final = {RAISED: "^", LOWERED: "_"}
_MARKER: Final = re.compile(f"[{RAISED}{LOWERED}{STRUCK}]")
_RAISED_OR_LOWERED: Final = re.compile(f"([{RAISED}{LOWERED}])(.*?)\\1", re.DOTALL)
_STRUCK_OUT: Final = re.compile(f"{STRUCK}(.*?){STRUCK}", re.DOTALL)
_EXPONENT: Final = re.compile(r"\**[-+\u2212\u2011\u2013]?(?:\.?\d|[knx]\b)")
_OPERATION: Final = re.compile(r"\w ?[-+/\u2212\u2011\u2013] ?\w")
_OPERAND: Final = re.compile(r"\d+(?:[.,]\d+)?|.?|\([^()]*\)")
_OPERATOR: Final = re.compile(r"[-+/^\u00d7\u00f7\u00b7\u00b1\u2212\u2011\u2013]|\d ?\* ?\d")
_NOT_ARITHMETIC: Final = re.compile(r"[^\W\d]{3}|[=:;%]|\w\.\s|^\(\d{4}\W\d{2,4}\)$|\d[-/]\d+[-/]\d")
"""Words, labels, abbreviations, spans of years and dates. A raised number after these refers to a note."""
_MAX_BASE_LENGTH: Final = 200
_FRACTION_AFTER_NUMBER: Final = re.compile(f"(?<=\\d){RAISED}(\\d+){RAISED}([/\u2044]){LOWERED}(\\d+){LOWERED}")


def with_formatting(marked: str) -> str:
    """Return the text without markers: ``10^6`` for a power, and ``~~30~~`` for struck-out text.

    Raised or lowered text that cannot be mistaken for a part of a number, as in ``1st`` and ``H2O``, gets no sign.
    """
    if not _MARKER.search(marked):
        return marked
    for marker in (STRUCK, RAISED, LOWERED):
        marked = marked.replace(marker * 2, "")  # joins neighbours with the same formatting
    marked = _FRACTION_AFTER_NUMBER.sub(r" \1\2\3", marked)
    text = _STRUCK_OUT.sub(_struck_out, _RAISED_OR_LOWERED.sub(_raised_or_lowered, marked))
    return _MARKER.sub("", text)


def grouped(text: str) -> str:
    """Return a part of a formula in brackets, unless it is one number, one character or in brackets already."""
    return text if _OPERAND.fullmatch(text) else f"({text})"


def _raised_or_lowered(match: re.Match[str]) -> str:
    marker, text = match.groups()
    # Markdown's marks for bold and italic text do not separate a number from its exponent.
    before = match.string[max(0, match.start() - _MAX_BASE_LENGTH) : match.start()].rstrip("*")
    after = match.string[match.end() : match.end() + 1]
    has_base = before[-1:].isdecimal() or (marker == RAISED and _ends_with_arithmetic(before))
    sign = _SIGNS[marker] if has_base and _EXPONENT.match(text) else ""
    if sign and _OPERATION.search(text):
        text = text.replace(text.strip(), f"({text.strip()})", 1)
    space = " " if after.isdecimal() and text[-1:].isdecimal() else ""
    return sign + text + space


def _ends_with_arithmetic(text: str) -> bool:
    """Return whether a text ends with a calculation in brackets: ``(1+5)``, but not ``(see page 5)``."""
    if not text.endswith((")", "]")):
        return False
    depth = 0
    for start in reversed(range(len(text))):
        depth += (text[start] in ")]") - (text[start] in "([")
        if depth == 0:
            return bool(_OPERATOR.search(text[start:])) and not _NOT_ARITHMETIC.search(text[start:])
    return False


def _struck_out(match: re.Match[str]) -> str:
    text = match[1]
    words = text.strip()
    return text.replace(words, f"~~{words}~~", 1) if words else text
