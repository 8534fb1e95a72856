"""Render a grid of small SVG line charts, readable in light and dark themes."""

import math
from collections.abc import Sequence
from html import escape
from typing import Final

import msgspec

_WIDTH: Final = 300
_HEIGHT: Final = 170
_LEFT: Final = 52
_RIGHT: Final = 14
_TOP: Final = 44
_BOTTOM: Final = 30
_HEAD: Final = 62
_LINE: Final = 16
_ABOVE: Final = 1.15
_STYLE: Final = """
svg{--page:#ffffff;--ink:#1f2328;--soft:#57606a;--grid:#d8dee4;--good:#1f6feb;--bad:#cf222e;--info:#6e7781}
@media (prefers-color-scheme:dark){
svg{--page:#0d1117;--ink:#e6edf3;--soft:#9198a1;--grid:#30363d;--good:#58a6ff;--bad:#ff7b72;--info:#9198a1}}
text{font:11px system-ui,sans-serif;fill:var(--soft)}.title{font-weight:600;font-size:15px;fill:var(--ink)}
.name{font-weight:600;font-size:12px;fill:var(--ink)}.page{fill:var(--page)}.grid{stroke:var(--grid)}
polyline{fill:none;stroke-width:2;stroke-linejoin:round}polyline.flat{stroke:var(--good)}
polyline.grows{stroke:var(--bad)}polyline.info{stroke:var(--info)}circle.flat{fill:var(--good)}circle.grows{fill:var(--bad)}
polyline.unclear{stroke:var(--info)}circle.info,circle.unclear{fill:var(--info)}text.grows{fill:var(--bad)}
.mark{stroke:var(--info);stroke-dasharray:3 3}.mark.grows{stroke:var(--bad)}.mark.flat{stroke:var(--good)}
"""


class Chart(msgspec.Struct, frozen=True):
    """One line chart. Its y axis starts at 0, and `kind` selects the colour: flat, grows, unclear or info."""

    name: str
    unit: str
    points: Sequence[tuple[float, float]]
    kind: str = "info"
    label: str = ""
    x_label: str = ""
    logarithmic: bool = False
    x_range: tuple[float, float] | None = None


class Mark(msgspec.Struct, frozen=True, order=True):
    """A numbered vertical line in every chart, explained by `text` below them."""

    x: float
    text: str
    kind: str = "info"


def render_svg(
    title: str, footnote: str, rows: Sequence[Sequence[Chart]], *, chart_width: int = _WIDTH, marks: Sequence[Mark] = ()
) -> str:
    """Render the rows of charts as one SVG document."""
    width = chart_width * max((len(row) for row in rows), default=1)
    bottom = _HEAD + _HEIGHT * len(rows)
    height = bottom + (_LINE * (len(marks) + 1) if marks else 0)
    elements = [
        line
        for down, row in enumerate(rows)
        for across, chart in enumerate(row)
        if chart.points
        for line in _chart(chart, across * chart_width, _HEAD + down * _HEIGHT, chart_width, marks)
    ]
    for number, mark in enumerate(marks, 1):
        text = escape(f"{number}. At {mark.x:,.1f}: {mark.text}")
        elements.append(f'<text class="{mark.kind}" x="12" y="{bottom + _LINE * number}">{text}</text>')
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" role="img">',
            f"<title>{escape(title)}</title>",
            f"<style>{_STYLE}</style>",
            f'<rect class="page" width="{width}" height="{height}"/>',
            f'<text class="title" x="12" y="24">{escape(title)}</text>',
            f'<text x="12" y="44">{escape(footnote)}</text>',
            *elements,
            "</svg>",
            "",
        ]
    )


def _chart(chart: Chart, left: int, top: int, width: int, marks: Sequence[Mark]) -> list[str]:
    xs = [_along(x, logarithmic=chart.logarithmic) for x, _ in chart.points]
    most = _round_up(max(y for _, y in chart.points) * _ABOVE)
    x0 = left + _LEFT
    x1 = left + width - _RIGHT
    y0 = top + _HEIGHT - _BOTTOM
    y1 = top + _TOP
    first, last = chart.x_range or (min(xs), max(xs))
    span = last - first or 1.0
    at = [
        (x0 + (x - first) / span * (x1 - x0), y0 - y / most * (y0 - y1))
        for x, (_, y) in zip(xs, chart.points, strict=True)
    ]
    line = " ".join(f"{x:.1f},{y:.1f}" for x, y in at)
    elements = [
        f'<text class="name" x="{left + 12}" y="{top + 16}">{escape(chart.name)}</text>',
        f'<text class="{chart.kind}" x="{left + 12}" y="{top + 31}">{escape(chart.label)}</text>',
    ]
    for share in (0.0, 0.5, 1.0):
        y = y0 - share * (y0 - y1)
        elements.append(f'<line class="grid" x1="{x0}" x2="{x1}" y1="{y:.1f}" y2="{y:.1f}"/>')
        elements.append(f'<text x="{x0 - 5}" y="{y + 4:.1f}" text-anchor="end">{short_number(most * share)}</text>')
    label_x = -math.inf
    for number, mark in enumerate(marks, 1):
        x = x0 + (mark.x - first) / span * (x1 - x0)
        label_x = max(x, label_x + _LINE * 0.8)
        elements.append(f'<line class="mark {mark.kind}" x1="{x:.1f}" x2="{x:.1f}" y1="{y0}" y2="{y1}"/>')
        elements.append(f'<text x="{label_x:.1f}" y="{y1 - 4}" text-anchor="middle">{number}</text>')
    elements.append(f'<polyline class="{chart.kind}" points="{line}"/>')
    ends = [] if chart.x_range else [0, len(at) - 1]
    shown = list(range(len(at))) if chart.logarithmic else ends
    if chart.x_range:
        tick = _round_up(span / 10)
        elements += [
            f'<text x="{x0 + n * tick / span * (x1 - x0):.1f}" y="{y0 + 14}" text-anchor="middle">'
            f"{short_number(first + n * tick)}</text>"
            for n in range(int(span / tick) + 1)
        ]
    for index in dict.fromkeys(shown):
        x, y = at[index]
        anchor = "middle"
        if index == 0:
            anchor = "start"
        elif index == len(at) - 1:
            anchor = "end"
        label = short_number(chart.points[index][0] if chart.logarithmic else round(chart.points[index][0], 1))
        elements.append(f'<text x="{x:.1f}" y="{y0 + 14}" text-anchor="{anchor}">{label}</text>')
        if chart.logarithmic:
            tip = f"{chart.points[index][0]:,.0f}: {chart.points[index][1]:,.4g} {chart.unit}"
            elements.append(
                f'<circle class="{chart.kind}" cx="{x:.1f}" cy="{y:.1f}" r="3"><title>{escape(tip)}</title></circle>'
            )
    elements.append(f'<text x="{(x0 + x1) / 2}" y="{y0 + 26}" text-anchor="middle">{escape(chart.x_label)}</text>')
    return elements


def short_number(value: float) -> str:
    """Format an axis label: 250, 1.5k, 10M."""
    for size, letter in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if abs(value) >= size:
            return f"{value / size:.3g}{letter}"
    return f"{value:.3g}"


def _along(x: float, *, logarithmic: bool) -> float:
    return math.log10(max(x, 1.0)) if logarithmic else x


def _round_up(value: float) -> float:
    """Round up to 1, 1.5, 2, 3, 5 or 7.5 times a power of ten."""
    if value <= 0:
        return 1.0
    power = 10.0 ** math.floor(math.log10(value))
    return next(step * power for step in (1, 1.5, 2, 3, 5, 7.5, 10) if step * power >= value * (1 - 1e-9))
