"""Read what was typed onto a PDF, which is not part of its pages' text: the values of a form, and text boxes."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

from pypdf import PdfReader
from pypdf.generic import BooleanObject, NameObject, NullObject, StreamObject, create_string_object

from wsaios.tables.documents.pdf.pages import dictionary_at, value_at

TICK: Final = "☒"
_HIDDEN_FLAG: Final = 2
_NO_VIEW_FLAG: Final = 1 << 5
_PASSWORD_FLAG: Final = 1 << 13
_MARKS: Final = {"/Stamp": "the stamps on", "/StrikeOut": "the strike-outs on"}
_MAX_FIELD_DEPTH: Final = 32
_MIN_FIELD_POINTS: Final = 2
"""Some forms hide a field by making it tiny."""
_DEFAULT_NAME: Final = re.compile(
    r"te[xs]t[eo]?|txt|fi?e?ld|champ|campo|check|chk|box|radio|button|btn|group|combo|dropdown|list|choice|option"
    r"|numeric|decimal|input|value|fill|toggle|cell|row|col(?:umn)?|line|page|form|undefined|untitled|unnamed|widget"
    r"|kontrollkästchen|case à cocher|casilla de verificación|文本[框域]?|复选框|\d[a-z\d]*|[a-f]+\d[a-f\d]{2,}",
    re.IGNORECASE,
)
"""What the editors of forms put into a name that nobody has chosen."""
_TELLING_WORD: Final = re.compile(r"[^\W\d_]{3}|[\u2e80-\ud7ff]")


class FieldValue(NamedTuple):
    """What a field shows, on one line, and the x and y of two opposite corners."""

    text: str
    rectangle: tuple[float, float, float, float]


def typed_lines(page: Any, seen_fields: dict[int, bool]) -> Iterator[str]:
    """Yield a line for each filled field and text box of a page.

    `seen_fields` records whether each field has given its line, so that one that is shown twice is read once.
    """
    for annotation in _annotations(page):
        is_shown = not _flags(value_at(annotation, "/F")) & _HIDDEN_FLAG
        kind = annotation.get("/Subtype")
        if kind == "/FreeText" and is_shown:
            if line := _text(value_at(annotation, "/Contents")):
                yield line
        elif kind == "/Widget":
            lineage = _lineage(annotation)
            field = next((holder for holder in lineage if "/T" in holder), annotation)
            was_read = seen_fields.setdefault(id(field), False)
            if is_shown and not was_read and (line := _field_line(lineage)):
                seen_fields[id(field)] = True
                yield line


def unnamed_values(page: Any) -> list[FieldValue]:
    """Return the visible values of a page of which neither a tooltip nor a name says what they are."""
    values = []
    with suppress(Exception):  # `typed_lines` fails likewise, and the page is then named as damaged
        for widget in _annotations(page):
            if widget.get("/Subtype") != "/Widget" or _flags(value_at(widget, "/F")) & (_HIDDEN_FLAG | _NO_VIEW_FLAG):
                continue
            lineage = _lineage(widget)
            if (shown := _shown_value(lineage)) and not _has_telling_name(lineage):
                text = TICK if _inherited(lineage, "/FT") == "/Btn" else " ".join(shown.split())
                match value_at(widget, "/Rect"):
                    case [left, low, right, high] if min(abs(right - left), abs(high - low)) >= _MIN_FIELD_POINTS:
                        values.append(FieldValue(text, (float(left), float(low), float(right), float(high))))
    return values


def unread_marks(page: Any) -> list[str]:
    """Return the kinds of marks on a page that change its meaning and are not read, such as ``the stamps on``."""
    kinds = [annotation.get("/Subtype") for annotation in _annotations(page)]
    return [words for kind, words in _MARKS.items() if kind in kinds]


def unplaced_field_lines(reader: PdfReader) -> Iterator[str]:
    """Yield the filled fields of a form whose pages do not refer to them."""
    if value_at(dictionary_at(reader.root_object, "/AcroForm"), "/Fields"):
        yield from filter(None, (_field_line([field]) for field in (reader.get_fields() or {}).values()))


def is_dynamic_form(reader: PdfReader) -> bool:
    """Return whether a PDF is an XFA form that a viewer lays out. Its pages only ask for such a viewer."""
    needs_rendering = value_at(reader.root_object, "/NeedsRendering")
    return isinstance(needs_rendering, BooleanObject) and bool(needs_rendering.value)


def _annotations(page: Any) -> Iterator[dict[str, Any]]:
    references = value_at(page, "/Annots")
    if isinstance(references, list):
        for reference in references:
            if isinstance(annotation := reference.get_object(), dict):
                yield annotation


def _flags(value: Any) -> int:
    return 0 if value is None or isinstance(value, NullObject) else int(value)


def _lineage(widget: dict[str, Any]) -> list[dict[str, Any]]:
    """Return a widget and its parents, from which it inherits its name and its value."""
    lineage = [widget]
    while len(lineage) < _MAX_FIELD_DEPTH and (parent := dictionary_at(lineage[-1], "/Parent")):
        lineage.append(parent)
    return lineage


def _inherited(lineage: list[dict[str, Any]], key: str) -> Any:
    return next((holder[key] for holder in lineage if key in holder), None)


def _full_name(lineage: list[dict[str, Any]]) -> str:
    return ".".join(_text(holder["/T"]) for holder in reversed(lineage) if "/T" in holder)


def _has_telling_name(lineage: list[dict[str, Any]]) -> bool:
    """Return whether a field's tooltip, or else the last part of its name, has a word that somebody chose."""
    name = _text(_inherited(lineage, "/TU")) or _full_name(lineage).rstrip(".0123456789").rpartition(".")[2]
    return _TELLING_WORD.search(_DEFAULT_NAME.sub(" ", name)) is not None


def _field_line(lineage: list[dict[str, Any]]) -> str:
    """Return a field's name and value, or "" if it is blank."""
    shown = _shown_value(lineage)
    # The tooltip is written for people, and the name often is not.
    name = _text(_inherited(lineage, "/TU")) or _full_name(lineage)
    return f"{name.removesuffix(':')}: {shown}" if name and shown else shown


def _shown_value(lineage: list[dict[str, Any]]) -> str:
    """Return a field's value, or "" if it is blank or a password."""
    chosen = _inherited(lineage, "/V")
    values = [_text(value) for value in (chosen if isinstance(chosen, list) else [chosen])]
    is_button = _inherited(lineage, "/FT") == "/Btn"
    if is_button:
        values = [_button_value(lineage[0], _text(chosen))]
    elif _flags(_inherited(lineage, "/Ff")) & _PASSWORD_FLAG:
        return ""
    labels = _option_labels(_inherited(lineage, "/Opt"), is_button=is_button)
    return ", ".join(labels.get(value, value) for value in values if value).strip()


def _button_value(widget: dict[str, Any], chosen: str) -> str:
    """Return the value of a button, or "" if it is off. `chosen` is the value of its group, which all inherit."""
    if (state := _text(value_at(widget, "/AS"))) not in {"", "Off"}:
        return state
    appearances = dictionary_at(dictionary_at(widget, "/AP"), "/N")
    is_another_chosen = (
        bool(appearances) and not isinstance(appearances, StreamObject) and f"/{chosen}" not in appearances
    )
    return "" if chosen == "Off" or is_another_chosen else chosen


def _option_labels(options: Any, *, is_button: bool) -> dict[str, str]:
    """Return what is shown for each stored value. A group of buttons stores the position of the chosen one."""
    labels = {}
    for position, reference in enumerate(options if isinstance(options, list) else ()):
        match reference.get_object():
            case [stored, shown]:
                labels[_text(stored)] = _text(shown)
            case shown if is_button:
                labels[str(position)] = _text(shown)
    return labels


def _text(value: Any) -> str:
    """Return a string, a name or a number as text. Anything else, such as a signature, has none."""
    value = None if value is None else value.get_object()
    if isinstance(value, StreamObject):
        value = create_string_object(value.get_data())
    if isinstance(value, NameObject):
        return value.removeprefix("/")
    if isinstance(value, bytes):
        value = value.decode(errors="replace")
    return "\n".join(str(value).strip().splitlines()) if isinstance(value, str | int | float) else ""
