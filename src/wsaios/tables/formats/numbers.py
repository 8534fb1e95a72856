"""Numbers as spreadsheets write them, with decimal commas and thousands separators."""

import re
import unicodedata
from collections.abc import Iterable
from typing import Final

from wsaios.kernel.message import option
from wsaios.tables.formats.rows import Findings

_SPACES: Final = " \u00a0\u202f'’"
_WITH_POINT: Final = re.compile(rf"[-+]?(?:[1-9]\d{{0,2}}(?:[,{_SPACES}]\d{{3}})+|\d+)(?:\.\d+)?(?:[eE][-+]?\d+)?")
_WITH_COMMA: Final = re.compile(rf"[-+]?(?:[1-9]\d{{0,2}}(?:[.{_SPACES}]\d{{3}})+|\d+)(?:,\d+)?(?:[eE][-+]?\d+)?")
_FROM_POINT: Final = str.maketrans("", "", f",{_SPACES}")
_FROM_COMMA: Final = str.maketrans(",", ".", f".{_SPACES}")
_CURRENCY_CODE: Final = re.compile(r"^[A-Z]{3}\b|\b[A-Z]{3}$")
_IN_PARENTHESES: Final = re.compile(r"\(([^()+-]+)\)")
"""A negative amount, as accountants write it."""
_MAX_AMOUNT_CHARS: Final = 100


def without_unit(cell: str) -> str:
    """Return an amount such as ``1.200,50 €``, ``(USD 12)`` or ``1,5%`` as only its digits and its sign."""
    if len(cell) > _MAX_AMOUNT_CHARS:
        return cell
    text = unicodedata.normalize("NFKC", cell).replace("\u2212", "-")
    without_sign = "".join(character for character in text if unicodedata.category(character) != "Sc")
    text = _without_currency_code(without_sign)
    if negative := _IN_PARENTHESES.fullmatch(text):
        text = "-" + _without_currency_code(negative[1])
    return text.removesuffix("%").rstrip()


def _without_currency_code(text: str) -> str:
    return _CURRENCY_CODE.sub("", text.strip()).strip()


def plain_number(text: str, *, decimal_comma: bool) -> str:
    """Return a number as `float` reads it: without thousands separators and with a decimal point.

    `decimal_comma` decides only where both readings are valid, as in ``1,300``. Other text is returned unchanged.
    """
    number = text.strip()
    point = _WITH_POINT.fullmatch(number)
    comma = _WITH_COMMA.fullmatch(number)
    if comma and (decimal_comma or not point):
        return number.translate(_FROM_COMMA)
    return number.translate(_FROM_POINT) if point else text


def is_number(text: str) -> bool:
    """Return whether the text is a number in either notation."""
    return bool(_WITH_POINT.fullmatch(text.strip()) or _WITH_COMMA.fullmatch(text.strip()))


def is_ambiguous(text: str) -> bool:
    """Return whether the text is one number with a decimal point and another with a decimal comma, as ``1.250`` is."""
    number = text.strip()
    return ("." in number or "," in number) and bool(_WITH_POINT.fullmatch(number) and _WITH_COMMA.fullmatch(number))


def shown_decimal_comma(rows: Iterable[Iterable[str]]) -> bool | None:
    """Return whether the first number that fits only one decimal mark has a comma; None if there is no such number."""
    for cells in rows:
        for cell in cells:
            if ("." in cell or "," in cell) and is_number(cell) and not is_ambiguous(cell):
                return not _WITH_POINT.fullmatch(cell.strip())
    return None


def amounts_have_decimal_comma(cells: Iterable[object]) -> bool | None:
    """Return what `shown_decimal_comma` does, for cells that may also have a unit."""
    texts = (cell for cell in cells if isinstance(cell, str) and ("." in cell or "," in cell))
    return shown_decimal_comma([map(without_unit, texts)])


def uses_decimal_comma(rows: Iterable[Iterable[str]], delimiter: str, findings: Findings) -> bool:
    """Decide from a sample of rows whether the comma is the decimal mark, and note a decision that may be wrong."""
    commas = []
    points = []
    unclear = []
    with_commas = set()
    with_unclear_points = set()
    for column, cell in (
        numbered_cell for row in rows for numbered_cell in enumerate(map(str.strip, row)) if is_number(numbered_cell[1])
    ):
        if not _WITH_POINT.fullmatch(cell):
            commas.append(cell)
            with_commas.add(column)
        elif not _WITH_COMMA.fullmatch(cell):
            points.append(cell)
        elif "," in cell:
            unclear.append(cell)
        elif "." in cell:
            unclear.append(cell)
            with_unclear_points.add(column)
    if points:
        is_comma = False
    elif delimiter == ";":
        # Spreadsheets write semicolons where the comma is the decimal mark.
        is_comma = bool(commas) or any("," in cell for cell in unclear)
    else:
        # A cell such as 1,2 may be a list, so it must not turn the 1.125 of another column into 1125.
        is_comma = bool(commas) and with_unclear_points <= with_commas
    doubtful = [cell for cell in unclear if is_comma or "," in cell or (not points and (commas or delimiter == ";"))]
    if doubtful:
        value = plain_number(doubtful[0], decimal_comma=is_comma)
        other = "." if is_comma else ","
        findings.add(
            "decimal", f"as a number, {doubtful[0]} is read as {value}; if not, add " + option("decimal", other)
        )
    elif is_comma:
        findings.add("decimal", f"numbers have decimal commas, as in {commas[0]}")
    return is_comma
