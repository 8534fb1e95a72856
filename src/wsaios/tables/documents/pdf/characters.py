"""Take a page's characters from pdfium where those of pypdf are wrong: doubled, given by name, or not decoded."""

import re
import unicodedata
from collections import Counter
from collections.abc import Callable
from copy import copy
from itertools import pairwise, product
from typing import Final, NamedTuple

from wsaios.tables.documents.formatting import RAISED
from wsaios.tables.documents.pdf.faults import RIGHT_TO_LEFT, loses_text
from wsaios.tables.documents.pdf.lines import UNKNOWN, Span, cells_of, with_surrogates_joined, without_repeated_words
from wsaios.tables.documents.pdf.pages import is_garbled

_UNDECODED: Final = re.compile(r"[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\ue000-\uf8ff\ufffd]")
_BULLET: Final = re.compile(r"(?<!\S)[\x7f-\x9f\ue000-\uf8ff](?!\S)")
_GLYPH_NAME: Final = re.compile(r"/[A-Za-z]")
_LIGATURE_NAME: Final = re.compile(r"/(f_f_[il]|f_[filt]|T_h)(?:\.liga)?")
_LIGATURES: Final = ("ffi", "ffl", "fi", "fl", "ff", "ft", "Th")
_LOST_CHARACTER: Final = re.compile(r"[^\W_][\0\ufffd][^\W_]|\0\d")
_DASH: Final = re.compile(r"[\u2010-\u2015\u2212]")
_ESSENTIAL: Final = re.compile(r"[-0-9a-z]")
_TOKEN: Final = re.compile(r"[^ \t\r\n]+")
_WORD_PAIR: Final = re.compile(r"(?<!\S)([A-Za-z]{2,}) (?=([A-Za-z]{2}\S*))")
_REPEAT: Final = re.compile(r"(?=(.{1,200})\1)")
_MAX_CODES_PER_CHARACTER: Final = 3
_UNREADABLE_WORD: Final = UNKNOWN * 5


class Reading(NamedTuple):
    """A page's text in drawing order, its words, and whether neither library can read it."""

    text: str
    words: list[Span]
    is_garbled: bool = False


def best_reading(drawn: str, words: list[Span], checked_words: Callable[[], list[Span]]) -> Reading:
    """Choose between pypdf's text and pdfium's words.

    `checked_words` returns the words with `UNKNOWN` for each character that pdfium only guesses, which is slow.
    """
    was_garbled = is_garbled(drawn)
    if RIGHT_TO_LEFT.search(drawn) or RIGHT_TO_LEFT.search("".join(word.text for word in words)):
        return Reading(drawn, words, was_garbled)
    words = without_repeated_words(words)
    shown = _characters_of(words)
    named = drawn
    drawn = _LIGATURE_NAME.sub(lambda name: name[0] if name[0].lower() in shown else name[1].replace("_", ""), drawn)
    if was_garbled or drawn != named or _decodes_more(drawn, shown):
        checked = without_repeated_words(checked_words())
        spelled_out = unicodedata.normalize("NFKC", drawn)
        spaced = _word_pairs(spelled_out)
        for word in checked:
            word.text = spaced.get(word.text) or _with_ligatures(word.text, spelled_out)
        text = in_drawing_order(checked)
        if _is_readable(text, drawn) if was_garbled else _is_better(text, drawn):
            return Reading(text, checked)
        if drawn != named or lacks_characters(drawn):
            words = checked
    if not was_garbled and _is_doubled(drawn, shown):
        return Reading(in_drawing_order(words), words)
    return Reading(drawn, words, was_garbled)


def lacks_characters(text: str) -> bool:
    """Return whether a character inside a word or before a number is unknown, such as a ligature or a minus sign."""
    return ("\0" in text or UNKNOWN in text) and _LOST_CHARACTER.search(text) is not None


def _comparable(text: str) -> str:
    """Return a text without what both libraries may rightly write in their own way."""
    return _DASH.sub("-", "".join(unicodedata.normalize("NFKC", text).lower().split()))


def _characters_of(words: list[Span]) -> str:
    return _comparable(with_surrogates_joined("".join(word.text for word in words)))


def in_drawing_order(words: list[Span]) -> str:
    """Return the text of these words as pypdf would write it."""
    cells = cells_of(map(copy, words))
    parts = [cell.text for cell in cells[:1]]
    for previous, cell in pairwise(cells):
        is_same_line = abs(cell.baseline - previous.baseline) < cell.size / 2
        parts += (" " if is_same_line else "\n", cell.text)
    return with_surrogates_joined("".join(parts).replace(RAISED, ""))


def _word_pairs(drawn: str) -> dict[str, str]:
    """Map neighbouring words without their space to the same with it. pdfium drops some narrow spaces."""
    words = set(drawn.split())
    pairs = _WORD_PAIR.findall(drawn)
    return {first + second: f"{first} {second}" for first, second in pairs if first + second not in words}


def _with_ligatures(word: str, drawn: str) -> str:
    """Fill in one or two ligatures that pdfium does not know, if that gives a word of pypdf's text."""
    first, *rest = word.split(UNKNOWN)
    if len(rest) in {1, 2} and any(map(str.isalpha, word)):
        for ligatures in product(_LIGATURES, repeat=len(rest)):
            whole = first + "".join(ligature + part for ligature, part in zip(ligatures, rest, strict=True))
            if whole in drawn:
                return whole
    return word


def _glyph_names(drawn: str, shown: str) -> int:
    """Count the glyphs that pypdf gives by name, as in ``/five.lnum``. A real slash is in both texts."""
    return max(0, min(drawn.count("/") - shown.count("/"), len(_GLYPH_NAME.findall(drawn))) - drawn.count("//"))


def _decodes_more(drawn: str, shown: str) -> bool:
    """Return whether pdfium has characters where pypdf has names, codes, other signs or nothing."""
    if _glyph_names(drawn, shown) > shown.count(UNKNOWN):
        return True
    # pdfium writes a soft hyphen at the end of a line as a plain one.
    gained = Counter(shown) - Counter(_comparable(drawn).replace("\xad", "-"))
    known = _UNDECODED.sub("", "".join(gained))
    if known and len(_UNDECODED.findall(_BULLET.sub("", drawn))) > len(_UNDECODED.findall(shown)):
        return True
    return _ESSENTIAL.search(known) is not None


def _decoded_words(drawn: str) -> list[str]:
    return [word for word in _TOKEN.findall(drawn) if not _GLYPH_NAME.search(word) and not _UNDECODED.search(word)]


def _is_better(text: str, drawn: str) -> bool:
    """Return whether pdfium's text has more of a page's characters, and loses none of its words and digits."""
    shown = _comparable(text)
    unknown = len(_UNDECODED.findall(drawn)) + _glyph_names(drawn, shown)
    if not _decodes_more(drawn, shown) or shown.count(UNKNOWN) > unknown:
        return False
    decoded = " ".join(_decoded_words(drawn))
    loses_digits = any(map(str.isdigit, Counter(_comparable(decoded)) - Counter(shown)))
    return not (loses_digits or loses_text(decoded, text)) or _is_doubled(decoded, shown)


def _is_readable(text: str, drawn: str) -> bool:
    """Return whether pdfium has read what is garbled in pypdf's text, and has not just left it out."""
    shown = _comparable(text)
    if not shown or is_garbled(text) or _UNREADABLE_WORD in shown:
        return False
    shared = sum(len(word) for word in map(_comparable, _decoded_words(drawn)) if word in shown)
    unknown = len(_UNDECODED.findall(drawn)) + _glyph_names(drawn, shown)
    return _MAX_CODES_PER_CHARACTER * (len(_UNDECODED.sub("", shown)) - shared) >= unknown


def _is_doubled(drawn: str, shown: str) -> bool:
    """Return whether pypdf has more letters or digits than pdfium, and all of them are repetitions."""
    counts = Counter(_comparable(drawn))
    if counts.total() == len(shown):  # pypdf may give a letter for a symbol
        return False
    surplus = counts - Counter(shown)
    # pdfium takes the second of two slanted letters f for an overprint.
    surplus = Counter({sign: count for sign, count in surplus.items() if sign.isalnum() and sign != "f"})
    if not surplus or not all(sign in shown for sign in surplus):
        return False
    for line, count in Counter(map(_comparable, drawn.splitlines())).items():
        if line in shown:
            surplus -= Counter(line * (count - shown.count(line)))
        else:
            indexes = {index for match in _REPEAT.finditer(line) for index in range(*match.span(1))}
            surplus -= Counter([line[index] for index in indexes] * count)
    return not surplus
