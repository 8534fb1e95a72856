"""Convert the cells of a row to the types of the handler's arguments."""

# ruff: noqa: FBT001  # every parser has the signature of `Parse`

import ast
import enum
import math
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from functools import partial
from types import NoneType
from typing import Any, Final, Literal, get_args, get_origin

import msgspec

from wsaios.kernel.codec.library_values import scalar_type
from wsaios.kernel.codec.typed import converter_of, members
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.tasks.signature import Argument
from wsaios.tables.formats.dates import date_parts, parse_datetime
from wsaios.tables.formats.numbers import is_ambiguous, plain_number

_MISSING: Final = frozenset({"", "nan", "nat", "na", "n/a", "#n/a", "<na>", "null", "none"})
_BOOLEANS: Final = {
    **dict.fromkeys(("true", "t", "yes", "y", "on", "1", "1.0", "wahr", "vrai", "verdadero", "是"), True),
    **dict.fromkeys(("false", "f", "no", "n", "off", "0", "0.0", "falsch", "faux", "falso", "否"), False),
}
_NUMBER: Final = re.compile(r"[-+]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][-+]?[0-9]{1,3})?")
_MONTHS: Final = 12
_EXACT_FLOAT: Final = 1 << 53

Parse = Callable[[Any, bool], Any]
"""Takes a cell and whether its file has decimal commas. Returns the JSON form of the type, or raises."""


class _Unfit(ValueError):
    """The cell does not fit. The message continues a sentence that starts with the cell."""


class TypedCells:
    """Converts cells for the arguments that are annotated with a type other than `str`. False if there are none."""

    def __init__(self, arguments: Iterable[Argument] = (), row: Any = Any, *, spreadsheet: bool = False) -> None:
        """Take the arguments, which are the fields of `row` if a batched handler has that row type.

        A spreadsheet stores a text such as 2024 as a number, so there `str` arguments are converted too.
        """
        arguments = list(arguments)
        self._columns = [
            (argument.name, parsers, argument.required, NoneType in members(argument.annotation))
            for argument in arguments
            if (parsers := _parsers(argument.annotation))
        ]
        texts = (argument.name for argument in arguments if members(argument.annotation) in ((str,), (str, NoneType)))
        self._texts = list(texts) if spreadsheet else []
        self._row = converter_of(row) if arguments else None

    def __bool__(self) -> bool:
        return bool(self._columns or self._texts or self._row)

    def convert(
        self, cells: dict[str, Any], *, decimal_comma: bool = False, find_mark: Callable[[], bool | None] | None = None
    ) -> dict[str, Any]:
        """Return a copy of `cells` in which each has the JSON form of its argument's type.

        An empty cell is left out if its argument has a default, and is otherwise None if the type allows that.
        For a cell such as ``1.250``, `find_mark` replaces `decimal_comma`, or returns None if that is unknown.

        Raises:
            InvalidInput: a cell does not fit; the field is the name of the argument, or empty for the whole row.
        """
        converted = cells | {name: str(cells[name]) for name in self._texts if cells.get(name) is not None}
        for name, parsers, required, optional in self._columns:
            if name not in converted:
                continue
            cell = converted[name]
            try:
                if find_mark is not None and type(cell) is str and not cell.isdigit() and is_ambiguous(cell):
                    converted[name] = _only_fit(name, parsers, cell, find_mark())
                else:
                    converted[name] = _first_fit(parsers, cell, decimal_comma)
            except _Unfit as unfit:
                if not (cell is None or (isinstance(cell, str) and cell.strip().lower() in _MISSING)):
                    raise InvalidInput(name, f"{cell!r:.80} {unfit}") from None
                if optional and (required or cell is None):
                    converted[name] = None
                elif not required:
                    del converted[name]
                else:
                    advice = f"fill it in, or give the argument {name!r} a default or allow None"
                    raise InvalidInput(name, f"the cell has no value; {advice}") from None
        if self._row is not None:
            try:
                _checked(_structure, self._row, converted, decimal_comma)
            except _Unfit as unfit:
                raise InvalidInput("", f"the row {unfit}") from None
        return converted


def _only_fit(name: str, parsers: list[Parse], cell: str, decimal_comma: bool | None) -> Any:
    """Convert an ambiguous number. If the decimal mark is not known, the type must allow only one reading."""
    if decimal_comma is not None:
        return _first_fit(parsers, cell, decimal_comma)
    try:
        with_point = _first_fit(parsers, cell, decimal_comma=False)
    except _Unfit:
        return _first_fit(parsers, cell, decimal_comma=True)
    with suppress(_Unfit):
        if (with_comma := _first_fit(parsers, cell, decimal_comma=True)) != with_point:
            raise _two_readings(name, cell, with_point, with_comma)
    return with_point


def _two_readings(name: str, cell: str, with_point: object, with_comma: object) -> InvalidInput:
    reason = f"{cell!r} can be read in two ways, and no number in the file shows its decimal mark"
    reason += f"; for {with_point}, add " + option("decimal", ".")
    reason += f"; for {with_comma}, add " + option("decimal", ",")
    error = InvalidInput(name, reason)
    error.reason = reason  # with the options that it names, since the caller adds the row's place to it
    return error


def _first_fit(parsers: list[Parse], cell: Any, decimal_comma: bool) -> Any:
    if cell is None or (isinstance(cell, str) and not (cell := cell.strip())):
        raise _Unfit
    for parse in parsers[:-1]:
        with suppress(_Unfit):
            return parse(cell, decimal_comma)
    return parsers[-1](cell, decimal_comma)


def _parsers(annotation: Any) -> list[Parse]:
    """Return a parser for each alternative of the type; none if cells are to stay as they are."""
    options = [member for member in members(annotation) if member is not NoneType]
    if str in options or any(converter_of(member) is None for member in options):
        return []
    if len(options) == 1 and options[0] is annotation and annotation in (int, float, bool):
        return [_SCALARS[annotation]]
    return [partial(_checked, _parser(member), converter_of(annotation)) for member in options]


def _parser(kind: Any) -> Parse:
    if get_origin(kind) is Literal:
        return partial(_choice, {str(choice): getattr(choice, "value", choice) for choice in get_args(kind)}, {})
    if not isinstance(kind, type):
        return _structure
    if issubclass(kind, enum.Enum):
        names = {
            spelling: member.value for member in kind for spelling in (member.name, f"{kind.__name__}.{member.name}")
        }
        return partial(_choice, {str(member.value): member.value for member in kind}, names)
    if issubclass(kind, datetime):
        return _datetime
    return _SCALARS.get(scalar_type(kind) or kind) or (_text if kind.__name__ in _TEXTS else _structure)


def _checked(parse: Parse, convert: Callable[[Any], Any] | None, cell: Any, decimal_comma: bool) -> Any:
    value = parse(cell, decimal_comma)
    try:
        if convert is not None:
            convert(value)
    except Exception as error:  # noqa: BLE001  # a user's validator may raise anything
        raise _Unfit(f"does not fit the annotated type: {' '.join(str(error).split()):.300}") from None
    return value


def _digits(cell: Any, decimal_comma: bool, what: str) -> str:
    """Return a number with a decimal point and without thousands separators."""
    text = plain_number(cell, decimal_comma=decimal_comma) if isinstance(cell, str) else str(cell)
    if not _NUMBER.fullmatch(text):
        raise _Unfit(f"is not {what}")
    return text


def _int(cell: Any, decimal_comma: bool) -> int:
    if type(cell) is int:
        return cell
    if isinstance(cell, str) and cell.isascii() and cell.isdigit() and len(cell) < 20:  # noqa: PLR2004  # 64 bits
        return int(cell)
    text = _digits(cell, decimal_comma, "an integer")
    number = Decimal(text)
    if number != number.to_integral_value() or number.adjusted() > 1000:  # noqa: PLR2004  # Python limits the digits
        raise _Unfit("is not an integer")
    if "e" in text.lower() and abs(number) > _EXACT_FLOAT:
        raise _Unfit("has lost digits; write the integer in full")
    return int(number)


def _float(cell: Any, decimal_comma: bool) -> float:
    number = float(_digits(cell, decimal_comma, "a number"))
    if not math.isfinite(number):
        raise _Unfit("is too large for a float")
    return number


def _bool(cell: Any, _: bool) -> bool:
    boolean = _BOOLEANS.get(str(cell).lower())
    if boolean is None:
        raise _Unfit("is not true or false")
    return boolean


def _moment(cell: Any, what: str) -> datetime:
    text = str(cell)
    if len(date_parts(text).get("year", "")) == 2:  # noqa: PLR2004  # 85 may be 1985 or 2085
        raise _Unfit(f"has a year of two digits; write {what}")
    moment = parse_datetime(text, partial(_is_day_first, what))
    if moment is None:
        advice = '; in pandas, write JSON with date_format="iso"' if type(cell) is int else ""
        raise _Unfit(f"is not {what}{advice}")
    return moment


def _is_day_first(what: str, first: int, second: int) -> bool:
    if first != second and max(first, second) <= _MONTHS:
        raise _Unfit(f"may have the day or the month first; write {what}")
    return first > _MONTHS


def _datetime(cell: Any, _: bool) -> str:
    return _moment(cell, "a date and time such as 2030-01-31 09:30").isoformat()


def _date(cell: Any, _: bool) -> str:
    moment = _moment(cell, "a date such as 2030-01-31")
    if moment.time() != time():
        raise _Unfit("has a time of day, but the argument is a date")
    return moment.date().isoformat()


def _time(cell: Any, _: bool) -> str:
    hour, colon, rest = str(cell).partition(":")
    return _moment(f"2000-01-01T{hour:0>2}{colon}{rest}", "a time such as 09:30").timetz().isoformat()


def _choice(values: dict[str, Any], names: dict[str, Any], cell: Any, _: bool) -> Any:
    text = str(cell)
    known = names | values
    for spelling in (text, text.removesuffix(".0")):
        if spelling in known:
            return known[spelling]
    alike = [value for spelling, value in known.items() if spelling.casefold() == text.casefold()]
    if alike and alike.count(alike[0]) == len(alike):
        return alike[0]
    raise _Unfit(f"is not one of {', '.join(values):.300}")


def _text(cell: Any, _: bool) -> Any:
    return str(cell) if type(cell) is int else cell


def _structure(cell: Any, _: bool) -> Any:
    if not isinstance(cell, str):
        return cell
    with suppress(msgspec.DecodeError, RecursionError):
        return msgspec.json.decode(cell)
    # pandas writes lists and dicts to CSV as Python literals.
    with suppress(ValueError, TypeError, SyntaxError, RecursionError, MemoryError):
        return msgspec.json.decode(msgspec.json.encode(ast.literal_eval(cell)))
    raise _Unfit('is not JSON, such as ["a", "b"] or {"a": 1}')


_TEXTS: Final = frozenset({"bytes", "bytearray", "UUID", "timedelta"})
_SCALARS: Final[dict[Any, Parse]] = {
    int: _int,
    float: _float,
    bool: _bool,
    str: _text,
    Decimal: partial(_digits, what="a number"),
    date: _date,
    time: _time,
}
