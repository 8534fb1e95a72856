"""Make lines of the boxes that were recognised on a page, so that a value stands beside its label."""

import math
from statistics import fmean, median
from typing import Final, NamedTuple

from wsaios.tables.documents.pdf.layout import block_lines
from wsaios.tables.documents.pdf.lines import Span, cells_of, on_baselines

_SIZE: Final = 10.0
"""The font size of all spans, in points. The height of a box says little about its font."""
_MIN_SLOPE_ASPECT: Final = 4
"""A shorter box does not show the slope of its line."""


class Box(NamedTuple):
    """A piece of a line. Its `corners` are points in pixels, clockwise from the top left, with y as imaginary part."""

    text: str
    score: float
    corners: list[complex]

    @property
    def width(self) -> float:
        """The length of its top edge."""
        return abs(self.corners[1] - self.corners[0])

    @property
    def height(self) -> float:
        """The length of its left edge."""
        return abs(self.corners[3] - self.corners[0])


def text_of(boxes: list[Box]) -> str:
    """Return the lines of a page, which may be slightly askew."""
    if not boxes:
        return ""
    edges = (box.corners[1] - box.corners[0] for box in boxes if box.width > _MIN_SLOPE_ASPECT * box.height)
    slope = median([math.atan2(edge.imag, edge.real) for edge in edges] or [0.0])
    scale = _SIZE / max(1.0, median(box.height for box in boxes))
    to_points = scale * complex(math.cos(slope), -math.sin(slope))
    spans = [_span(box, to_points, order) for order, box in enumerate(boxes)]
    lines = []
    for line in on_baselines(spans):
        # A box that is slightly higher than its neighbour must not pass for an exponent.
        baseline = fmean(span.baseline for span in line)
        for span in line:
            span.baseline = baseline
        lines.append(cells_of(line))
    return "\n".join(block_lines(lines))


def _span(box: Box, to_points: complex, order: int) -> Span:
    corners = [corner * to_points for corner in box.corners]
    left = min(corner.real for corner in corners)
    right = max(corner.real for corner in corners)
    middle = fmean(corner.imag for corner in corners)
    return Span(box.text.strip(), left, right, middle, _SIZE, order, follows_space=True)
