"""Remove what a page's attributes hide. Style sheets are not read."""

import re
from typing import Any, Final

_DISPLAY: Final = re.compile(r"(?:^|;)\s*display\s*:\s*([\w-]+)\s*(!\s*important)?", re.IGNORECASE)
_STREAMED_PART: Final = re.compile(r"S:[0-9a-f]+")
"""The id of content that React sends hidden, and shows as soon as it has arrived."""


def remove_hidden_elements(page: Any) -> None:
    """Remove the elements that have `hidden` or ``display: none``.

    A page that has no other text keeps them, since a script shows such a page when it has loaded.
    """
    hidden = [element for element in page.find_all(_is_hidden) if _is_removable(element)]
    if hidden and _has_text_outside(page.body or page, hidden):
        for element in hidden:
            element.extract()


def _is_hidden(element: Any) -> bool:
    if declarations := _DISPLAY.findall(element.get("style", "")):
        important = [declaration for declaration in declarations if declaration[1]]
        display, _ = (important or declarations)[-1]
        return bool(display.lower() == "none")
    # A browser's search finds and opens what is hidden "until-found", such as a collapsed section.
    return bool(element.has_attr("hidden") and element["hidden"].lower() != "until-found")


def _is_removable(element: Any) -> bool:
    if element.name in {"html", "body"} or _STREAMED_PART.fullmatch(element.get("id", "")):
        return False
    text = element.get_text(strip=True)
    if not text:  # removing it would change only spaces, unless it takes a column of a table
        return element.name in {"td", "th"}
    # A hidden formula stands beside its picture, as on Wikipedia, and is the only text of that picture.
    formula = element.find("math", recursive=False)
    return formula is None or bool(formula.get_text(strip=True) != text)


def _has_text_outside(body: Any, hidden: list[Any]) -> bool:
    hidden_ids = {id(element) for element in hidden}
    return any(text.strip() and not any(id(parent) in hidden_ids for parent in text.parents) for text in body.strings)
