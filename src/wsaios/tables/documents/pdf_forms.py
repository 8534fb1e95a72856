"""Read what was typed onto a PDF, which is not part of its pages' text: the values of a form, and text boxes."""

from collections.abc import Iterator
from typing import Any, Final

from pypdf import PdfReader
from pypdf.generic import BooleanObject, NameObject, StreamObject, create_string_object

from wsaios.tables.documents.pdf_pages import dictionary_at, value_at

_HIDDEN_FLAG: Final = 2
_MAX_FIELD_DEPTH: Final = 32


def typed_lines(page: Any, seen_fields: set[int]) -> Iterator[str]:
    """Yield a line for each filled field and text box of a page. A field that is shown twice is read once."""
    annotations = value_at(page, "/Annots")
    for reference in annotations if isinstance(annotations, list) else ():
        annotation = reference.get_object()
        if not isinstance(annotation, dict):
            continue
        is_shown = not int(value_at(annotation, "/F") or 0) & _HIDDEN_FLAG
        kind = annotation.get("/Subtype")
        line = ""
        if kind == "/FreeText":
            line = _text(value_at(annotation, "/Contents"))
        elif kind == "/Widget":
            lineage = _lineage(annotation)
            field = next((holder for holder in lineage if "/T" in holder), annotation)
            line = "" if id(field) in seen_fields else _field_line(lineage)
            seen_fields.add(id(field))
        if line and is_shown:
            yield line


def unplaced_field_lines(reader: PdfReader) -> Iterator[str]:
    """Yield the filled fields of a form whose pages do not refer to them."""
    if value_at(dictionary_at(reader.root_object, "/AcroForm"), "/Fields"):
        yield from filter(None, (_field_line([field]) for field in (reader.get_fields() or {}).values()))


def is_dynamic_form(reader: PdfReader) -> bool:
    """Return whether a PDF is an XFA form that a viewer lays out. Its pages only ask for such a viewer."""
    needs_rendering = value_at(reader.root_object, "/NeedsRendering")
    return isinstance(needs_rendering, BooleanObject) and bool(needs_rendering.value)


def _lineage(widget: dict[str, Any]) -> list[dict[str, Any]]:
    """Return a widget and its parents, from which it inherits its name and its value."""
    lineage = [widget]
    while len(lineage) < _MAX_FIELD_DEPTH and (parent := dictionary_at(lineage[-1], "/Parent")):
        lineage.append(parent)
    return lineage


def _field_line(lineage: list[dict[str, Any]]) -> str:
    """Return a field's name and value, or "" if it is blank."""

    def inherited(key: str) -> Any:
        return next((holder[key] for holder in lineage if key in holder), None)

    chosen = inherited("/V")
    values = [_text(value) for value in (chosen if isinstance(chosen, list) else [chosen])]
    is_button = inherited("/FT") == "/Btn"
    if is_button and values == ["Off"]:
        return ""
    labels = _option_labels(inherited("/Opt"), is_button=is_button)
    shown = ", ".join(labels.get(value, value) for value in values if value).strip()
    # The tooltip is written for people, and the name often is not.
    name = _text(inherited("/TU")) or _text(inherited("/T"))
    return f"{name.removesuffix(':')}: {shown}" if name and shown else shown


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
