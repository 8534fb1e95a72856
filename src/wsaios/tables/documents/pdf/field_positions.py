"""Put the values of a form among the words of its page, each on the line of its printed label."""

from collections.abc import Sequence
from statistics import median
from typing import Final, NamedTuple

from wsaios.tables.documents.pdf.faults import squeezed
from wsaios.tables.documents.pdf.forms import TICK, FieldValue
from wsaios.tables.documents.pdf.lines import Span

# Distances are shares of the font's size.
_CHAR_WIDTH: Final = 0.5
_MARGIN: Final = 0.3
_FIRST_LINE: Final = 1.3
_MAX_LABEL_GAP: Final = 3


class _Box(NamedTuple):
    """A field's edges, in the coordinates of `Span`."""

    left: float
    right: float
    top: float
    bottom: float


def value_words(values: Sequence[FieldValue], words: list[Span], angle: int) -> list[Span]:
    """Return a word for each value that the page's text does not show already. `angle` is that of most words."""
    words = [word for word in words if word.angle == angle]
    size = median(word.size for word in words)
    placed = []
    for value in values:
        box = _turned(value.rectangle, angle)
        level = [word for word in words if box.top < word.baseline - _MARGIN * word.size < box.bottom]
        printed = "".join(word.text for word in level if box.left - 1 <= word.left < box.right)
        if squeezed(printed) == squeezed(value.text):
            continue
        left = box.left
        baseline = min(box.bottom - _MARGIN * size, box.top + _FIRST_LINE * size)
        before = [word for word in level if word.left < box.left or value.text == TICK]
        if not before and (label := _end_of_label_above(box, words)):
            left = label.right + _MARGIN * size
            baseline = label.baseline
        else:
            label = _nearest(before or level or words, box.left, baseline)
            baseline = label.baseline if level else baseline
        width = max(1.0, min(_CHAR_WIDTH * size * len(value.text), box.right - left - _MARGIN * size))
        own_size = min(size, label.size)
        placed.append(Span(value.text, left, left + width, baseline, own_size, label.order, angle, follows_space=True))
    return placed


def adjoin_labels(filled: list[Span], words: list[Span]) -> bool:
    """Return whether each of `value_words` is right beside its label, so that no column is needed to explain it."""
    by_order = {word.order: word for word in words}
    for value in filled:
        label = by_order[value.order]
        gap = max(value.left - label.right, label.left - value.right)
        if value.baseline != label.baseline or gap > _MAX_LABEL_GAP * label.size:
            return False
    return True


def _nearest(words: list[Span], left: float, baseline: float) -> Span:
    """Return the word that is nearest to a point, among those on the nearest line."""

    def distance(word: Span) -> tuple[int, float]:
        return round(abs(word.baseline - baseline) / word.size), max(word.left - left, left - word.right)

    return min(words, key=distance)


def _end_of_label_above(box: _Box, words: list[Span]) -> Span | None:
    """Return the last word of a label that starts at a field's upper left corner, unless one below it is nearer."""
    aligned = [word for word in words if abs(word.left - box.left) < word.size]
    above = [word for word in aligned if -_MARGIN * word.size <= box.top - word.baseline < word.size]
    if not above:
        return None
    first = max(above, key=lambda word: word.baseline)
    gap = box.top - first.baseline - 2 * _MARGIN * first.size
    if any(0 < word.baseline - box.bottom < word.size + gap for word in aligned):
        return None
    label = (word for word in words if abs(word.baseline - first.baseline) < 1 and word.left < box.right)
    return max(label, key=lambda word: word.right, default=None)


def _turned(rectangle: tuple[float, ...], angle: int) -> _Box:
    left, right = sorted(rectangle[0::2])
    low, high = sorted(rectangle[1::2])
    match angle:
        case 90:
            return _Box(low, high, left, right)
        case 180:
            return _Box(-right, -left, low, high)
        case 270:
            return _Box(-high, -low, -right, -left)
    return _Box(left, right, -high, -low)
