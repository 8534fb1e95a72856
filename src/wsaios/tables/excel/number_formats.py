"""The formats without which a number means something else, such as those of 7.5%, 02134 and $12."""

import operator
import re
import unicodedata
from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from functools import lru_cache
from itertools import pairwise, zip_longest
from typing import Final, NamedTuple

_MAX_CODE_CHARS: Final = 255
"""Excel's own limit. A longer format is damaged, and would be slow to parse."""
_TOKENS: Final = re.compile(
    r'"(?P<quoted>[^"]*)"|\\(?P<escaped>.)|\[\$(?P<currency>[^-\]]*)[^\]]*\]'
    r"|\[(?P<comparison>[<>]=?|=|<>)(?P<limit>-?\d+(?:\.\d+)?)\]|[_*].|\[[^\]]*\]|(?P<bare>(?i:General)|.)"
)
"""The parts of a format. Those without a group are spacing and colours."""
_COMPARISONS: Final[dict[str, Callable[[float, float], bool]]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "=": operator.eq,
    "<>": operator.ne,
}
_DIGITS: Final = frozenset({"0", "#", "?", "general"})
_PADDED: Final = re.compile(r"[^0.?]*(0[-0# ()/]*)")
_SPACES: Final = " \xa0"
_WITHOUT_SIGNS: Final = str.maketrans("", "", "-()")


class _Section(NamedTuple):
    """How some numbers are shown: times ten to the `exponent`, with at least `width` digits, between two texts.

    Attributes:
        separators: The text before each digit, from the last digit to the first, as in a tax number.
        has_sign: It marks a negative number with a minus or with parentheses.
    """

    prefix: str = ""
    suffix: str = ""
    exponent: int = 0
    width: int = 0
    separators: tuple[str, ...] = ()
    has_sign: bool = False


_PLAIN: Final = _Section()


class NumberFormat:
    """A format of a workbook, by its `code`. Get it from `meaningful_format`."""

    def __init__(self, code: str) -> None:
        self.code = code
        self._conditional: list[tuple[Callable[[float, float], bool], float, _Section]] = []
        sections: list[_Section] = []
        for tokens in _split(code):
            section = _section(tokens, is_first=not sections)
            if condition := next((token for token in tokens if token["comparison"]), None):
                self._conditional.append((_COMPARISONS[condition["comparison"]], float(condition["limit"]), section))
            else:
                sections.append(section)
        self._minus = "-"
        if not self._conditional:  # the sections are for positive numbers, negative numbers and zero
            if len(sections) > 1 and _says_negative(*sections[:2]):
                self._minus = ""
            self._conditional = list(zip((operator.lt, operator.eq), (0, 0), sections[1:], strict=False))
        self._default = sections[0] if sections else _PLAIN

    @property
    def is_plain(self) -> bool:
        """Whether it adds nothing to the meaning of any number."""
        return {self._default, *(section for _, _, section in self._conditional)} == {_PLAIN}

    def text(self, number: float) -> str | None:
        """Return a number unrounded, with its percent sign, unit or leading zeros; None if it has none of them."""
        section = self._default
        for compare, limit, other in self._conditional:
            if compare(number, limit):
                section = other
                break
        prefix, suffix, exponent, width, separators, _ = section
        size = abs(number)
        is_whole = type(size) is int and not exponent
        if not (prefix or suffix or (is_whole and (separators or len(str(size)) < width))):
            return None
        # Excel keeps 15 digits, and so hides the errors of binary fractions.
        digits = str(size).zfill(width) if is_whole else f"{size * 10.0**exponent:.15g}"
        if "e" in digits:
            digits = f"{Decimal(digits):f}"
        if is_whole and separators:
            places = zip_longest(separators[: len(digits)], reversed(digits), fillvalue="")
            digits = "".join(reversed([before + digit for before, digit in places]))
        return f"{self._minus if number < 0 else ''}{prefix}{digits}{suffix}"


class FormattedNumber(NamedTuple):
    """A number with the code of its format."""

    value: float
    code: str


@lru_cache(maxsize=256)
def meaningful_format(code: str) -> NumberFormat | None:
    """Return the format with this code, unless it only rounds, groups or colours numbers."""
    if len(code) > _MAX_CODE_CHARS:
        return None
    number_format = NumberFormat(code)
    return None if number_format.is_plain else number_format


def _split(code: str) -> Iterator[list[re.Match[str]]]:
    """Yield the tokens of each section."""
    tokens: list[re.Match[str]] = []
    for token in _TOKENS.finditer(code):
        if token["bare"] == ";":
            yield tokens
            tokens = []
        else:
            tokens.append(token)
    yield tokens


def _section(tokens: Sequence[re.Match[str]], *, is_first: bool) -> _Section:
    codes = [(token["bare"] or "").lower() for token in tokens]
    places = [at for at, code in enumerate(codes) if code in _DIGITS]
    if not places:
        return _PLAIN
    prefix = _literal(tokens[: places[0]])
    suffix = _literal(tokens[places[-1] + 1 :])
    inside = _literal(tokens[places[0] : places[-1]])
    is_whole = _DIGITS.issuperset(filter(None, codes[places[0] : places[-1]])) and "," not in codes
    if _has_unit(inside) or ("." in inside and not is_whole):  # that changes the digits' value, as in 0"."0,"万"
        return _PLAIN
    separators = [_literal(tokens[start:end]) for start, end in pairwise(places)] if "." in inside else []
    marks = prefix + suffix + "".join(codes)
    if not is_first:  # these mark a negative number or zero
        prefix = prefix.translate(_WITHOUT_SIGNS)
        suffix = suffix.translate(_WITHOUT_SIGNS)
    prefix = prefix.lstrip(_SPACES + "-+(") if _has_unit(prefix) else ""
    suffix = suffix.rstrip(_SPACES + "-)") if _has_unit(suffix) else ""
    # Each comma after the digits divides by 1,000, which a unit such as K makes up for.
    after_digits = "".join(code or " " for code in codes[places[-1] + 1 :])
    thousands = len(after_digits) - len(after_digits.lstrip(",")) if suffix else 0
    padded = _PADDED.fullmatch("".join(codes).replace("%", ""))
    width = len(re.findall("[0#]", padded[1])) if padded else 0
    exponent = 2 * codes.count("%") - 3 * thousands
    has_sign = bool(prefix or suffix) and ("-" in marks or "(" in marks)
    return _Section(prefix, suffix, exponent, width if width > 1 else 0, tuple(reversed(separators)), has_sign)


def _says_negative(positive: _Section, negative: _Section) -> bool:
    """Return whether a word or a symbol, such as Cr or ▲, stands in place of the minus sign."""
    texts = [(section.prefix.strip(_SPACES), section.suffix.strip(_SPACES)) for section in (positive, negative)]
    return not negative.has_sign and any(texts[1]) and texts[0] != texts[1]


def _literal(tokens: Sequence[re.Match[str]]) -> str:
    """Return the text that tokens show. The other ASCII characters are codes, such as the E of an exponent."""
    text = ""
    for token in tokens:
        bare = token["bare"] or ""
        if bare in {"$", "%", " "} or not bare.isascii():
            text += bare
        text += token["quoted"] or token["escaped"] or token["currency"] or ""
    return text


def _has_unit(text: str) -> bool:
    return any(
        character.isalpha() or character in "%‰" or unicodedata.category(character) in {"Sc", "So"}
        for character in text
    )
