"""Decide whether a text or a number occurs in a source text, however it is spaced, capitalized or punctuated."""

import re
import unicodedata
from collections.abc import Iterator
from decimal import Decimal
from functools import cached_property
from typing import Final

from wsaios.tables.formats.numbers import is_number, plain_number

_DIGITS: Final = re.compile(r"(\d+(?:[.,]\d+)*)")
_SPACED_THOUSANDS: Final = re.compile(r"(?<![\d.,])\d{1,3}(?:[ '\u2019]\d{3})+(?:[.,]\d+)?(?!\d)")
_LAKHS: Final = re.compile(r"\d{1,2}(?:,\d\d)+,\d{3}(?:\.\d+)?")
_BARE_FRACTION: Final = re.compile(r"(?<![\w.,])\.\d+")


class _OnlyLetters(dict[int, int | None]):
    """A table for `str.translate` that keeps letters, digits and the marks on them. It is filled as it is used."""

    def __missing__(self, code: int) -> int | None:
        self[code] = code if unicodedata.category(chr(code))[0] in "LMN" else None
        return self[code]


_ONLY_LETTERS: Final = _OnlyLetters()


class SearchedText:
    """A text in which values are looked for. There is no fuzzy matching."""

    def __init__(self, text: str) -> None:
        self._text = _folded(text)

    def has_text(self, value: str) -> bool:
        """Return whether the value's letters and digits occur in a row. A match cannot start or end inside a number."""
        folded = _folded(value)
        wanted, _ = _letters_and_digits(folded)
        if not wanted:
            return folded.strip() in self._text
        letters, inside_numbers = self._letters
        start = letters.find(wanted)
        while start >= 0 and (start in inside_numbers or start + len(wanted) in inside_numbers):
            start = letters.find(wanted, start + 1)
        return start >= 0

    def has_number(self, value: Decimal) -> bool:
        """Return whether a number of this size occurs, with a decimal point or a decimal comma.

        The sign is ignored, because documents also write a negative amount as ``(12.50)`` or ``12.50 CR``.
        """
        return value.copy_abs() in self._numbers

    @cached_property
    def _letters(self) -> tuple[str, set[int]]:
        return _letters_and_digits(self._text)

    @cached_property
    def _numbers(self) -> set[Decimal]:
        text = self._text
        spellings = {*_DIGITS.findall(text), *_SPACED_THOUSANDS.findall(text)}
        spellings.update(f"0{fraction}" for fraction in _BARE_FRACTION.findall(text))
        return {number for spelling in spellings for number in _readings(spelling)}


def _folded(text: str) -> str:
    return unicodedata.normalize("NFKC", unicodedata.normalize("NFKC", text).casefold())


def _letters_and_digits(text: str) -> tuple[str, set[int]]:
    """Return the letters and the numbers of a text, and the positions in that result that are inside a number."""
    pieces = []
    inside_numbers: set[int] = set()
    length = 0
    for at, piece in enumerate(_DIGITS.split(text)):
        is_number_piece = at % 2 == 1
        kept = piece if is_number_piece else piece.translate(_ONLY_LETTERS)
        if is_number_piece:
            inside_numbers.update(range(length + 1, length + len(kept)))
        pieces.append(kept)
        length += len(kept)
    return "".join(pieces), inside_numbers


def _readings(spelling: str) -> Iterator[Decimal]:
    """Yield what digits with separators may mean. If they are not one number, they are a list of them or a date."""
    if is_number(spelling):
        yield from (Decimal(plain_number(spelling, decimal_comma=comma)) for comma in (False, True))
    elif _LAKHS.fullmatch(spelling):
        yield Decimal(spelling.replace(",", ""))
    elif _DIGITS.fullmatch(spelling):
        for part in spelling.split("," if "," in spelling else "."):
            yield from _readings(part)
