"""Write Word's formulas on one line, with brackets where the order of operations needs them."""

import re
from collections.abc import Callable
from typing import Final

from wsaios.tables.documents.formatting import grouped
from wsaios.tables.documents.word.package import Element, attribute, child_of, tag_of

_IN_BRACKETS: Final = re.compile(r"\([^()]*\)")
_SCRIPTS: Final = {"sub": "_", "sup": "^"}


class Formula:
    """Writes the structures of a formula. `text_of` returns the text inside an element, with its own structures."""

    def __init__(self, text_of: Callable[[Element], str]) -> None:
        self._text_of = text_of
        self._writers = {
            "f": self._fraction,
            "sSup": self._with_scripts,
            "sSub": self._with_scripts,
            "sSubSup": self._with_scripts,
            "sPre": self._with_scripts_before,
            "rad": self._root,
            "d": self._brackets,
            "nary": self._sum,
            "func": self._function,
            "limLow": self._limit,
            "limUpp": self._limit,
            "acc": self._accent,
            "bar": self._accent,
            "m": self._matrix,
            "eqArr": self._equations,
            "oMathPara": self._equations,
        }

    def text(self, element: Element) -> str | None:
        """Return the text of a structure such as a fraction, or None for a deleted one and any other element."""
        writer = self._writers.get(tag_of(element))
        if writer is None or child_of(element, f"{tag_of(element)}Pr", "ctrlPr", "del") is not None:
            return None
        return writer(element)

    def _part(self, element: Element, name: str) -> str:
        part = child_of(element, name)
        return "" if part is None else self._text_of(part).strip()

    def _parts(self, element: Element, *names: str) -> list[str]:
        return [self._text_of(part).strip() for part in element if tag_of(part) in names]

    def _scripts(self, element: Element) -> str:
        return "".join(sign + grouped(text) for name, sign in _SCRIPTS.items() if (text := self._part(element, name)))

    def _fraction(self, element: Element) -> str:
        sign = " choose " if attribute(child_of(element, "fPr", "type")) == "noBar" else "/"
        fraction = grouped(self._part(element, "num")) + sign + grouped(self._part(element, "den"))
        # Without brackets, 1/2 before x would read as 1/2x, and after 3 as 31/2.
        has_neighbour = self._touches(_before(element), -1) or self._touches(element.getnext(), 0)
        return f"({fraction})" if has_neighbour else fraction

    def _touches(self, neighbour: Element | None, edge: int) -> bool:
        """Return whether a neighbour would run into a structure. `edge` is the index of its nearest character."""
        if neighbour is None:
            return False
        if tag_of(neighbour) in self._writers:
            return True
        text = "".join(run.text or "" for run in neighbour.iter("{*}t"))
        return bool(text) and (text[edge].isalnum() or text[edge] in "()/")

    def _with_scripts(self, element: Element) -> str:
        base = self._part(element, "e")
        text = (base if base.isalnum() else grouped(base)) + self._scripts(element)
        return text + " " if self._touches(element.getnext(), 0) and text[-1:].isalnum() else text

    def _with_scripts_before(self, element: Element) -> str:
        return f"{self._scripts(element)} {self._part(element, 'e')}"

    def _root(self, element: Element) -> str:
        degree = self._part(element, "deg")
        radicand = self._part(element, "e")
        return f"({radicand})^(1/{grouped(degree)})" if degree else f"√({radicand})"

    def _brackets(self, element: Element) -> str:
        separator = _character(element, "sepChr", "|")
        inside = separator.join(self._parts(element, "e"))
        return _character(element, "begChr", "(") + inside + _character(element, "endChr", ")")

    def _sum(self, element: Element) -> str:
        return f"{_character(element, 'chr', '∫')}{self._scripts(element)} {self._part(element, 'e')}"

    def _function(self, element: Element) -> str:
        argument = self._part(element, "e")
        return self._part(element, "fName") + (argument if _IN_BRACKETS.fullmatch(argument) else f"({argument})")

    def _limit(self, element: Element) -> str:
        sign = "_" if tag_of(element) == "limLow" else "^"
        return self._part(element, "e") + sign + grouped(self._part(element, "lim"))

    def _accent(self, element: Element) -> str:
        usual = "\u0302" if tag_of(element) == "acc" else "\u0305"  # a combining circumflex or overline
        return grouped(self._part(element, "e")) + _character(element, "chr", usual)

    def _matrix(self, element: Element) -> str:
        return "; ".join(", ".join(self._parts(row, "e")) for row in element.iterchildren("{*}mr"))

    def _equations(self, element: Element) -> str:
        return "; ".join(self._text_of(part) for part in element if tag_of(part) in {"e", "oMath"})


def is_math(element: Element) -> bool:
    """Return whether an element is a formula or a part of one."""
    return "/math}" in str(element.tag)


def _before(element: Element) -> Element | None:
    """Return what precedes a structure. At the start of a formula, that is the paragraph's ordinary text."""
    if (previous := element.getprevious()) is not None:
        return previous
    formula = element.getparent()
    return next(formula.itersiblings("{*}r", preceding=True), None) if tag_of(formula) == "oMath" else None


def _character(element: Element, name: str, default: str) -> str:
    """Return a character that a structure's properties set, such as its opening bracket. It may be empty."""
    character = attribute(child_of(element, f"{tag_of(element)}Pr", name))
    return default if character is None else character
