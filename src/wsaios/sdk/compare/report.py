"""Render a comparison as HTML that has no scripts and loads nothing."""

from collections.abc import Iterable, Iterator, Sequence
from html import escape
from typing import Final

from wsaios.batches.trial.method import method_fields
from wsaios.batches.trial.report import confusion_table, field_table, label_table, overall_line
from wsaios.kernel.costs.usage import format_cost
from wsaios.kernel.message import Spelling, python_spelling, spell
from wsaios.kernel.reports.views import amount
from wsaios.sdk.compare.result import ComparisonResult

_LEFT = 60
_RIGHT = 560
_TOP = 20
_BOTTOM = 280
_TICKS: Final = 4
_CONFUSIONS: Final = 15
_CELL: Final = 'style="text-align:left;white-space:pre-wrap;padding:.3em .8em;border-bottom:1px solid #8884"'


class Comparison(ComparisonResult, frozen=True, kw_only=True):
    """A result that a notebook shows as a report."""

    def _repr_html_(self) -> str:
        return fragment(self)


def page(result: ComparisonResult, spelling: Spelling) -> str:
    """Return a complete document."""
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8"><title>Comparison</title>'
        "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">"
        '<meta name="viewport" content="width=device-width"></head>'
        '<body style="font:15px/1.4 system-ui,sans-serif;max-width:56em;margin:2em auto;padding:0 1em">'
        f"<h1>Comparison</h1>{fragment(result, spelling)}</body></html>\n"
    )


def fragment(result: ComparisonResult, spelling: Spelling = python_spelling) -> str:
    """Return the table, the findings, any figures of graded answers, and how each candidate was asked."""
    findings = "".join(f"<li>{escape(spell(line, spelling))}</li>" for line in result.findings())
    parts = [_table(result.table()), f"<ul>{findings}</ul>"]
    if result.leader is not None:
        parts += ["<h2>Accuracy against cost</h2>", *_plot(result)]
    if result.leader is not None and not result.by_field:
        parts += ["<h2>The most frequent confusions</h2>", _table(_confusions(result))]
    if recalls := result.recall_table():
        title = "Accuracy by field" if result.by_field else "Recall by label"
        parts += [f"<h2>{title}, with 95% intervals</h2>", _table(recalls)]
    for candidate in result.candidates:
        parts += [
            f"<h2>{escape(candidate.name)}</h2>",
            _table([("model", candidate.model), *method_fields(candidate.method)]),
        ]
        if (score := candidate.accuracy) is not None and score.labels:
            rows = f"{amount(score.rows, 'row')} drawn at random from those with an expected answer"
            parts += [f"<p>On {rows}, {escape(overall_line(score))}.</p>"]
            parts += [_table(label_table(score)), "<h3>Confusion table</h3>", _table(confusion_table(score))]
        if score is not None and score.fields:
            parts.append(_table(field_table(score)))
    return f"<div>{''.join(parts)}</div>"


def _table(lines: Iterable[Sequence[str]]) -> str:
    rows = []
    for at, line in enumerate(lines):
        tag = "td" if at else "th"
        rows.append("<tr>" + "".join(f"<{tag} {_CELL}>{escape(cell)}</{tag}>" for cell in line) + "</tr>")
    return f'<table style="border-collapse:collapse">{"".join(rows)}</table>'


def _confusions(result: ComparisonResult) -> Iterator[list[str]]:
    """Yield a header, and the share of each candidate's rows that has each confusion."""
    shares = [
        {(pair.expected, pair.answer): pair.rows / candidate.rows for pair in candidate.accuracy.confusions}
        for candidate in result.candidates
        if candidate.accuracy is not None
    ]
    pairs = dict.fromkeys(pair for column in shares for pair in column)
    yield ["expected", "answer", *(candidate.name for candidate in result.candidates)]
    for pair in sorted(pairs, key=lambda pair: -sum(column.get(pair, 0) for column in shares))[:_CONFUSIONS]:
        answer = "(failed)" if pair[1] is None else pair[1][:100]
        yield [pair[0][:100], answer, *(f"{column[pair]:.1%}" if pair in column else "" for column in shares)]


def _plot(result: ComparisonResult) -> Iterator[str]:
    """Yield an SVG with a point and an interval for each candidate. Those without a cost stand right of the axis."""
    graded = [(candidate, candidate.accuracy) for candidate in result.candidates if candidate.accuracy is not None]
    lowest = min(int(5 * score.low) / 5 for _, score in graded)
    most = max(candidate.projected_cost or 0 for candidate, _ in graded) or 1

    def height(share: float) -> int:
        return round(_BOTTOM - (share - lowest) / (1 - lowest) * (_BOTTOM - _TOP))

    yield '<svg viewBox="0 0 860 330" role="img" aria-label="Accuracy against cost" font-size="13" fill="currentColor">'
    for step in range(_TICKS + 1):
        share = lowest + (1 - lowest) * step / _TICKS
        x = _LEFT + (_RIGHT - _LEFT) * step // _TICKS
        yield f'<path d="M{_LEFT} {height(share)}H850" stroke="#8884"/>'
        yield f'<text x="{_LEFT - 12}" y="{height(share) + 4}" text-anchor="end">{share:.0%}</text>'
        yield f'<text x="{x}" y="{_BOTTOM + 20}" text-anchor="middle">{format_cost(most * step / _TICKS)}</text>'
    yield f'<text x="{_LEFT}" y="{_BOTTOM + 42}">projected cost of all rows; the bars are 95% intervals</text>'
    if any(candidate.projected_cost is None for candidate, _ in graded):
        yield f'<text x="{_RIGHT + 80}" y="{_BOTTOM + 20}" text-anchor="middle">unknown</text>'
    label_y = 0
    for candidate, score in sorted(graded, key=lambda pair: -pair[1].share):
        cost = candidate.projected_cost
        y = height(score.share)
        x = _RIGHT + 80 if cost is None else round(_LEFT + cost / most * (_RIGHT - _LEFT))
        colour = "#6b7280" if candidate.dropped else "#2563eb"
        if candidate is result.recommended:
            colour = "#059669"
        label_y = max(y + 4, label_y + 14)  # no two names share a line
        yield f'<path d="M{x} {height(score.low)}V{height(score.high)}" stroke="{colour}" stroke-width="2"/>'
        yield f'<circle cx="{x}" cy="{y}" r="5" fill="{colour}"/>'
        yield f'<text x="{x + 10}" y="{label_y}" fill="{colour}">{escape(candidate.name)}</text>'
    yield "</svg>"
