"""Draw a load test's report."""

from typing import Final

from wsaios.monitoring.loadtest.line_chart import Chart, Mark, render_svg
from wsaios.monitoring.loadtest.results import Report, Step

_WIDTH: Final = 900


def step_name(step: Step) -> str:
    """Name a step by its load, such as ``1,000 users`` or ``500/s``."""
    return f"{step.rate:,g}/s" if step.users is None else f"{step.users:,} user{'s' * (step.users != 1)}"


def chart(report: Report) -> str:
    """Return an SVG document with the rate, latency, errors and backlog over time, and the steps and events."""
    marks = [Mark(step.start_s, step_name(Step(step.seconds, step.users, step.target_rate))) for step in report.steps]
    marks += [Mark(event.at_s, event.text, "grows" if event.kind == "firing" else "flat") for event in report.events]
    # The last second is incomplete.
    seconds = report.timeline[:-1] or report.timeline
    curves: dict[str, list[tuple[float, float]]] = {
        "Successful requests a second": [(second.at_s + 0.5, second.succeeded) for second in seconds],
        "Latency, p99, ms": [(second.at_s + 0.5, second.p99_ms) for second in seconds if second.p99_ms is not None],
        "Errors a second": [(second.at_s + 0.5, second.errors) for second in seconds],
        "Backlog, tasks": [(reading.at_s, reading.backlog) for reading in report.readings],
        "Running tasks": [(reading.at_s, reading.running) for reading in report.readings],
    }
    span = (0.0, float(len(report.timeline)))
    rows = [[Chart(name, "", points, "flat", x_label="s", x_range=span)] for name, points in curves.items() if points]
    footnote = f"Started {report.started_at:%Y-%m-%d %H:%M:%S} UTC."
    if not all(step.kept_up for step in report.steps):
        footnote += " The generator could not keep the rate."
    return render_svg(f"Load test of {report.url}", footnote, rows, chart_width=_WIDTH, marks=sorted(marks))
