"""Count the paragraphs of Word's automatic lists, whose numbers are not stored in the text."""

import re
from collections import defaultdict
from collections.abc import Iterable
from string import ascii_lowercase
from typing import Final

from wsaios.tables.documents.word.package import Element, attribute, child_of, is_on, number_of
from wsaios.tables.documents.word.styles import Styles

_PLACEHOLDER: Final = re.compile(r"%([1-9])")
_LARGEST_SPELLED: Final = 3999
_ROMAN: Final = (
    *((1000, "m"), (900, "cm"), (500, "d"), (400, "cd"), (100, "c"), (90, "xc"), (50, "l"), (40, "xl")),
    *((10, "x"), (9, "ix"), (5, "v"), (4, "iv"), (1, "i")),
)
_CHINESE_FORMATS: Final = frozenset(
    {"chineseCounting", "chineseCountingThousand", "japaneseCounting", "taiwaneseCounting", "taiwaneseCountingThousand"}
)
_CHINESE_DIGITS: Final = ("", *"一二三四五六七八九")
_ALPHABETS: Final = {
    "letter": ascii_lowercase,
    "russian": "абвгдежзиклмнопрстуфхцчшщыэюя",
    "ideographtraditional": "甲乙丙丁戊己庚辛壬癸",
    "decimalenclosedcircle": "①②③④⑤⑥⑦⑧⑨⑩⑪⑫⑬⑭⑮⑯⑰⑱⑲⑳",
    "decimalenclosedcirclechinese": "①②③④⑤⑥⑦⑧⑨⑩",
}


class _List:
    """One list: the definition of each level, and the numbers at which it restarts the levels that it shares."""

    def __init__(self, element: Element, definition: Element | None) -> None:
        self.definition_id = attribute(definition, "abstractNumId")
        levels = () if definition is None else definition.iterchildren("{*}lvl")
        self.levels = {number_of(level, 0, "ilvl"): level for level in levels}
        self.restarts: dict[int, int] = {}
        for override in element.iterchildren("{*}lvlOverride"):
            depth = number_of(override, 0, "ilvl")
            if (level := child_of(override, "lvl")) is not None:
                self.levels[depth] = level
            if (start := child_of(override, "startOverride")) is not None:
                self.restarts[depth] = number_of(start, 1)

    def start(self, depth: int) -> int:
        return self.restarts.get(depth, number_of(child_of(self.levels.get(depth), "start"), 0))


class Numbering:
    """The lists of one document. Call `label` once for each paragraph, in order."""

    def __init__(self, roots: Iterable[Element], styles: Styles) -> None:
        self._styles = styles
        self._lists: dict[str | None, _List] = {}
        # Lists with the same definition continue each other's numbers.
        self._counts = defaultdict[str | None, dict[int, int]](dict)
        self._begun: set[tuple[str, int]] = set()
        for root in roots:
            definitions = {attribute(own, "abstractNumId"): own for own in root.iterchildren("{*}abstractNum")}
            by_style = {attribute(child_of(own, "styleLink")): own for own in definitions.values()}
            for element in root.iterchildren("{*}num"):
                definition = definitions.get(attribute(child_of(element, "abstractNumId")))
                if (style := attribute(child_of(definition, "numStyleLink"))) is not None:
                    definition = by_style.get(style, definition)
                self._lists[attribute(element, "numId")] = _List(element, definition)

    def label(self, paragraph: Element) -> str:
        """Count a paragraph, and return its number as it is shown, such as ``4.1``. A bullet has none."""
        list_id, depth = self._place(paragraph)
        if list_id is None or (level := self._lists[list_id].levels.get(depth)) is None:
            return ""
        own_list = self._lists[list_id]
        counts = self._count(list_id, depth)
        if attribute(child_of(level, "numFmt")) == "bullet":
            return ""

        def shown(placeholder: re.Match[str]) -> str:
            shown_depth = int(placeholder[1]) - 1
            style = attribute(child_of(own_list.levels.get(shown_depth), "numFmt")) or "decimal"
            if is_on(child_of(level, "isLgl")) and style != "decimalZero":
                style = "decimal"
            return _spelled(counts.get(shown_depth, own_list.start(shown_depth)), style)

        return _PLACEHOLDER.sub(shown, attribute(child_of(level, "lvlText")) or "").strip()

    def _place(self, paragraph: Element) -> tuple[str | None, int]:
        """Return the id of a paragraph's list, or None, and its level there."""
        styles = self._styles.lineage(attribute(child_of(paragraph, "pPr", "pStyle")))
        settings = [child_of(holder, "pPr", "numPr") for holder in (paragraph, *styles)]
        list_id = next(filter(None, (attribute(child_of(setting, "numId")) for setting in settings)), None)
        if list_id is None or list_id not in self._lists:
            return None, 0
        for setting in settings:
            if (depth := child_of(setting, "ilvl")) is not None:
                return list_id, number_of(depth, 0)
        names = {attribute(style, "styleId") for style in styles}
        levels = self._lists[list_id].levels
        return list_id, next((at for at, level in levels.items() if attribute(child_of(level, "pStyle")) in names), 0)

    def _count(self, list_id: str, depth: int) -> dict[int, int]:
        """Advance a level, restart those below it, and return the current number of each level."""
        own_list = self._lists[list_id]
        counts = self._counts[own_list.definition_id]
        if depth in own_list.restarts and (list_id, depth) not in self._begun:
            counts.pop(depth, None)
        self._begun.add((list_id, depth))
        counts[depth] = counts[depth] + 1 if depth in counts else own_list.start(depth)
        for other_depth, level in own_list.levels.items():
            if other_depth < depth:
                counts.setdefault(other_depth, own_list.start(other_depth))
            elif depth < min(other_depth, number_of(child_of(level, "lvlRestart"), other_depth)):
                counts.pop(other_depth, None)
        return counts


def _spelled(number: int, style: str) -> str:
    """Return a number in one of Word's formats. Those that are not known give digits."""
    plain_style = style.lower().replace("upper", "").replace("lower", "")
    text = str(number)
    if style in {"none", "bullet"}:
        text = ""
    elif style == "decimalZero":
        text = f"{number:02}"
    elif not 0 < number <= _LARGEST_SPELLED:
        pass
    elif plain_style == "roman":
        text = _roman(number)
    elif alphabet := _ALPHABETS.get(plain_style):
        rounds, position = divmod(number - 1, len(alphabet))
        if not rounds or alphabet.isascii():
            text = alphabet[position] * (rounds + 1)
    elif style in _CHINESE_FORMATS:
        text = _chinese(number)
    return text.upper() if "upper" in style.lower() else text


def _roman(number: int) -> str:
    text = ""
    for value, letters in _ROMAN:
        count, number = divmod(number, value)
        text += letters * count
    return text


def _chinese(number: int) -> str:
    tens, ones = divmod(number, 10)
    if tens >= len(_CHINESE_DIGITS):
        return str(number)
    return (_CHINESE_DIGITS[tens] if tens > 1 else "") + ("十" if tens else "") + _CHINESE_DIGITS[ones]
