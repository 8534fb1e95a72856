"""Find the properties of text, which may be its own or come from a style."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from wsaios.tables.documents.formatting import LOWERED, RAISED
from wsaios.tables.documents.word.package import Element, attribute, child_of, is_on, number_of

_POSITIONS: Final = {"superscript": RAISED, "subscript": LOWERED}
_MIN_SHIFT: Final = 6
"""In half points. Text that is moved less from its line is only being aligned."""


class Format(NamedTuple):
    """The formatting of a run of text that affects its meaning. `position` is `RAISED`, `LOWERED` or empty."""

    is_hidden: bool = False
    is_struck: bool = False
    position: str = ""
    font: str = ""


class Styles:
    """The styles of one document, from the roots of its parts of that kind."""

    def __init__(self, roots: Iterable[Element]) -> None:
        styles = (style for root in roots for style in root.iterchildren("{*}style"))
        self._styles = {attribute(style, "styleId"): style for style in styles}

    def lineage(self, name: str | None) -> list[Element]:
        """Return a style and those on which it is based, the nearest first."""
        styles: list[Element] = []
        while name is not None and (style := self._styles.get(name)) is not None and style not in styles:
            styles.append(style)
            name = attribute(child_of(style, "basedOn"))
        return styles

    def format_of_style(self, name: str | None, inherited: Format) -> Format:
        """Return the format of text in a style."""
        for style in reversed(self.lineage(name)):
            inherited = _overridden(inherited, child_of(style, "rPr"))
        return inherited

    def format_of(self, properties: Element | None, inherited: Format) -> Format:
        """Return the format of a run with these properties, in a paragraph whose style gives `inherited`."""
        if properties is None:
            return inherited
        return _overridden(self.format_of_style(attribute(child_of(properties, "rStyle")), inherited), properties)


def _overridden(inherited: Format, properties: Element | None) -> Format:
    if properties is None:
        return inherited
    is_hidden, is_struck, position, font = inherited
    if (vanish := child_of(properties, "vanish")) is not None:
        is_hidden = is_on(vanish)
    if strikes := list(properties.iterchildren("{*}strike", "{*}dstrike")):
        is_struck = any(map(is_on, strikes))
    if (alignment := attribute(child_of(properties, "vertAlign"))) is not None:
        position = _POSITIONS.get(alignment, "")
    if not position and abs(shift := number_of(child_of(properties, "position"), 0)) >= _MIN_SHIFT:
        position = RAISED if shift > 0 else LOWERED
    font = attribute(child_of(properties, "rFonts"), "ascii") or font
    return Format(is_hidden, is_struck, position, font)
