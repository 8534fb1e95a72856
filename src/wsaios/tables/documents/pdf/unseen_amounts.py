"""Find the amounts in a page's text that a viewer does not show, with a picture of the page from pdfium.

This can't find amounts that are clipped, in a hidden layer or in a scan's text layer.
"""

import ctypes
import re
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from pypdfium2 import raw

AMOUNT: Final = re.compile(
    r"(?<![\w.,])\d[\d.,']{0,20}[.,]\d\d(?![.,]?\d|%)"
    r"|(?:[$€£¥￥₹]|\b(?:USD|EUR|GBP|CHF|CNY|RMB|JPY|INR)) ?\d(?:[\d.,']{0,20}\d)?"
    r"|(?<![\w.,])\d[\d.,']{0,20} ?(?:[€£元]|(?:USD|EUR|GBP|CHF|CNY|RMB|JPY|INR)\b)"
)
"""A number with two decimals, or with a currency."""
_NUMBER: Final = re.compile(r"\d(?:[\d.,']*\d)?")
_UNPAINTED: Final = frozenset({raw.FPDF_TEXTRENDERMODE_INVISIBLE, raw.FPDF_TEXTRENDERMODE_CLIP})
_OUTLINED: Final = frozenset({raw.FPDF_TEXTRENDERMODE_STROKE, raw.FPDF_TEXTRENDERMODE_STROKE_CLIP})
_BLACK: Final = (0, 0, 0, 255)
_EMPTY_TEXT_BYTES: Final = 2
_MAX_FORM_DEPTH: Final = 14
_MIN_PICTURE_SHARE: Final = 0.3
_MIN_SIDE_POINTS: Final = 1.0
_PIXELS_PER_POINT: Final = 1.5
_MAX_SIDE_PIXELS: Final = 3000
_MIN_CONTRAST: Final = 8
"""In shades of grey, of which there are 256."""


class _Box(NamedTuple):
    left: float
    bottom: float
    right: float
    top: float


class _Drawn(NamedTuple):
    """An object of a page. pypdfium2's class for it would take longer to create than the page takes to render.

    Attributes:
        form: The form that contains it, if any.
        position: The index on the page of the object, or of its outermost form.
    """

    handle: Any
    kind: int
    is_painted_text: bool
    form: _Drawn | None
    position: int


class _Amount(NamedTuple):
    """An amount's digits and their place. `colour` is red, green, blue and opacity, or None if they are unpainted."""

    number: str
    box: _Box
    position: int
    colour: list[int] | None


def has_unseen_amount(page: Any, text_page: Any, text: str) -> bool:
    """Return whether one of a page's amounts is shown nowhere on it. `text` has the characters of `text_page`.

    It changes the page in memory, which is then only fit to be closed.
    """
    drawn = list(_objects_of(page))
    if _is_scan_with_text(page, drawn):
        return False
    texts = [part for part in drawn if part.kind == raw.FPDF_PAGEOBJ_TEXT]
    last_copies = _last_copies(texts, text_page)
    amounts = [_amount_at(match, text_page, last_copies) for match in AMOUNT.finditer(text)]
    painted = [amount for amount in amounts if amount.colour is not None]
    unpainted = [amount for amount in amounts if amount.colour is None]
    # Letters must not be drawn. That alters the substitute fonts that pdfium shares between documents, and with them
    # the positions of words on the pages that this process reads later.
    for part in texts:
        raw.FPDFTextObj_SetTextRenderMode(part.handle, raw.FPDF_TEXTRENDERMODE_INVISIBLE)
    seen = _seen_numbers(page, unpainted)  # a picture or outlines may show them
    _mark(page, painted)
    seen |= _seen_numbers(page, painted)
    return any(amount.number not in seen for amount in amounts)


def _objects_of(page: Any) -> Iterator[_Drawn]:
    for position in range(raw.FPDFPage_CountObjects(page.raw)):
        yield from _with_contents(raw.FPDFPage_GetObject(page.raw, position), None, position, 0)


def _with_contents(handle: Any, form: _Drawn | None, position: int, depth: int) -> Iterator[_Drawn]:
    kind = raw.FPDFPageObj_GetType(handle)
    is_painted_text = kind == raw.FPDF_PAGEOBJ_TEXT and raw.FPDFTextObj_GetTextRenderMode(handle) not in _UNPAINTED
    drawn = _Drawn(handle, kind, is_painted_text, form, position)
    yield drawn
    if kind == raw.FPDF_PAGEOBJ_FORM and depth < _MAX_FORM_DEPTH:
        for index in range(raw.FPDFFormObj_CountObjects(handle)):
            yield from _with_contents(raw.FPDFFormObj_GetObject(handle, index), drawn, position, depth + 1)


def _last_copies(texts: list[_Drawn], text_page: Any) -> dict[int, _Drawn]:
    """Map each text object's address to the object, or to its last copy in the same place.

    pdfium gives the characters of only the first copy, and a viewer shows the last.
    """
    edges = [ctypes.c_float() for _ in _Box._fields]
    placed = []
    for part in texts:
        raw.FPDFPageObj_GetBounds(part.handle, *edges)
        placed.append((b"".join(edges), part))
    by_bounds = {bounds: part for bounds, part in placed if part.is_painted_text}
    copies = {}
    for bounds, part in placed:
        last = by_bounds.get(bounds, part)
        is_copy = last is not part and raw.FPDFTextObj_GetText(last.handle, text_page, None, 0) <= _EMPTY_TEXT_BYTES
        copies[_address(part.handle)] = last if is_copy else part
    return copies


def _amount_at(match: re.Match[str], text_page: Any, last_copies: dict[int, _Drawn]) -> _Amount:
    number = next(_NUMBER.finditer(match.string, *match.span()))
    box = _box_around(text_page, range(*number.span()))
    text_object = last_copies[_address(raw.FPDFText_GetTextObject(text_page, number.start()))]
    return _Amount(number[0], box, text_object.position, _colour_of(text_object))


def _box_around(text_page: Any, indexes: range) -> _Box:
    left, bottom, right, top = (ctypes.c_double() for _ in _Box._fields)
    boxes = []
    for index in indexes:
        raw.FPDFText_GetCharBox(text_page.raw, index, left, right, bottom, top)
        boxes.append((left.value, bottom.value, right.value, top.value))
    lefts, bottoms, rights, tops = zip(*boxes, strict=True)
    return _Box(min(lefts), min(bottoms), max(rights), max(tops))


def _colour_of(text_object: _Drawn) -> list[int] | None:
    if not text_object.is_painted_text:
        return None
    channels = [ctypes.c_uint(channel) for channel in _BLACK]
    if raw.FPDFTextObj_GetTextRenderMode(text_object.handle) not in _OUTLINED:
        raw.FPDFPageObj_GetFillColor(text_object.handle, *channels)
    return [channel.value for channel in channels]


def _seen_numbers(page: Any, amounts: list[_Amount]) -> set[str]:
    if not amounts:
        return set()
    picture = _Picture(page)
    return {amount.number for amount in amounts if picture.shows_something(amount.box)}


def _mark(page: Any, amounts: list[_Amount]) -> None:
    """Fill the left half of each amount's box with its colour, beneath all that is drawn after it."""
    for amount in sorted(amounts, key=lambda amount: amount.position, reverse=True):
        left, bottom, right, top = amount.box
        mark = raw.FPDFPageObj_CreateNewRect(left, bottom, (right - left) / 2, top - bottom)
        raw.FPDFPageObj_SetFillColor(mark, *amount.colour or _BLACK)
        raw.FPDFPath_SetDrawMode(mark, raw.FPDF_FILLMODE_WINDING, False)  # noqa: FBT003 - it has no outline
        raw.FPDFPage_InsertObjectAtIndex(page, mark, amount.position + 1)


def _address(handle: Any) -> int:
    return ctypes.addressof(handle.contents)


def _is_scan_with_text(page: Any, drawn: list[_Drawn]) -> bool:
    """Return whether most of a page's text is unpainted on large pictures, or lies beneath them."""
    width, height = page.get_size()
    large_area = _MIN_PICTURE_SHARE * width * height
    picture_area = 0.0
    texts = 0
    shown_texts = 0
    for part in drawn:
        if part.kind == raw.FPDF_PAGEOBJ_TEXT:
            texts += 1
            if part.is_painted_text:
                shown_texts += 1
        elif part.kind == raw.FPDF_PAGEOBJ_IMAGE:
            area = _area(part)
            picture_area += area
            if area >= large_area:
                shown_texts = 0
    if not shown_texts:
        return picture_area > 0
    return picture_area >= large_area and 2 * shown_texts <= texts


def _area(drawn: _Drawn) -> float:
    """Return the area of a picture. It fills the unit square, which its matrix and those of its forms scale."""
    matrix = raw.FS_MATRIX()
    raw.FPDFPageObj_GetMatrix(drawn.handle, matrix)
    area: float = abs(matrix.a * matrix.d - matrix.b * matrix.c)
    return area if drawn.form is None else area * _area(drawn.form)


class _Picture:
    """A page in shades of grey."""

    def __init__(self, page: Any) -> None:
        scale = min(_PIXELS_PER_POINT, _MAX_SIDE_PIXELS / max(page.get_size()))
        self._bitmap = page.render(scale=scale, grayscale=True, draw_annots=False)
        self._pixels = memoryview(self._bitmap.buffer).cast("B")
        self._positions = self._bitmap.get_posconv(page)

    def shows_something(self, box: _Box) -> bool:
        """Return whether a box is large enough to read, is on the page, and has more than one shade."""
        if min(box.right - box.left, box.top - box.bottom) < _MIN_SIDE_POINTS:
            return False
        bitmap = self._bitmap
        corners = (self._positions.to_bitmap(box.left, box.bottom), self._positions.to_bitmap(box.right, box.top))
        left, right = sorted(min(max(x, 0), bitmap.width) for x, _ in corners)
        top, bottom = sorted(min(max(y, 0), bitmap.height) for _, y in corners)
        starts = range(top * bitmap.stride, bottom * bitmap.stride, bitmap.stride)
        shades: set[int] = set()
        for start in starts:
            shades.update(self._pixels[start + left : start + right])
            if shades and max(shades) - min(shades) >= _MIN_CONTRAST:
                return True
        return False
