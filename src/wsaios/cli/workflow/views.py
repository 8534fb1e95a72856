"""Text and JSON output for workflow runs, including the step timeline and the critical path."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Final

import msgspec

from wsaios.batches.progress.eta import span
from wsaios.cli.common.views import shortened
from wsaios.cli.terminal.output import fields, printable, table
from wsaios.kernel.costs.usage import format_usage
from wsaios.kernel.reports.views import RunView, StepView, amount
from wsaios.registry.working_dir import ledger_flag

BAR: Final = 24
_MARKS: Final = {"failed": "!", "cancelled": "x", "lost": "!", "expired": "!"}
_SHORT: Final = 60
_ENDED: Final = ("succeeded", "failed", "cancelled", "skipped")


def run_lines(views: Iterable[RunView], *, show_input: bool = False) -> Iterator[str]:
    """Format runs as a table."""
    header = ["run", "workflow", "version", "state", "tenant", "created (UTC)", "took"]
    if show_input:
        header.append("input")
    rows = []
    for view in views:
        row = [view.id, view.workflow, view.version[:12], view.state, view.tenant, view.created_at, _took(view)]
        if show_input:
            row.append(shortened(msgspec.json.encode(view.input).decode()))
        rows.append(row)
    return table(header, rows) if rows else iter(("no runs",))


def run_fields(view: RunView, steps: Sequence[StepView]) -> Iterator[str]:
    """Format one run, one field per line."""
    ended = sum(step.state in _ENDED for step in steps)
    yield from fields(
        [
            ("run", view.id),
            ("workflow", view.workflow),
            ("version", view.version[:12]),
            ("state", view.state),
            ("stopped", "its command was interrupted" if view.interrupted else view.stopped),
            ("waits", view.waits),
            ("tenant", view.tenant),
            ("parent", view.parent),
            ("created", f"{view.created_at:%Y-%m-%d %H:%M:%S} UTC"),
            ("took" if view.ended else "elapsed", _took(view)),
            ("steps", f"{ended:,} of {len(steps):,} finished"),
            ("usage", None if view.usage is None else format_usage(view.usage)),
            ("max cost", view.max_cost),
            ("tries", view.tries + 1 if view.tries else None),
            ("why", view.failure.message if view.failure is not None else None),
        ]
    )


def step_lines(view: RunView, steps: Sequence[StepView], limit: int) -> Iterator[str]:
    """Format steps as a table, with a bar that shows when each one ran."""
    until = view.ended_at or datetime.now(UTC)
    total_s = max((until - view.created_at).total_seconds(), 1e-6)
    rows = [
        (step.id, _bar(view, step, until, total_s), step.state, _step_duration(step, until), _note(step))
        for step in steps[:limit]
    ]
    yield from table(("step", "", "state", "ran", ""), rows)
    if len(steps) > limit:
        yield f"… and {len(steps) - limit:,} more; --limit shows up to 10000"


def critical_path(steps: Sequence[StepView]) -> list[StepView]:
    """Return the critical path in execution order.

    It is traced back from the last step to finish, always through the dependency that finished last.
    """
    known = {step.id: step for step in steps}
    ended = [step for step in steps if step.ended_at is not None]
    if not ended:
        return []
    path = [max(ended, key=_end)]
    while True:
        before = [known[name] for name in path[-1].depends_on if known[name].ended_at is not None]
        if not before:
            return path[::-1]
        path.append(max(before, key=_end))


def path_lines(steps: Sequence[StepView]) -> Iterator[str]:
    """Format the critical path as one line, with the duration of each step."""
    path = critical_path(steps)
    if len(path) > 1:
        shown = [
            printable(step.id) + (f" ({lasted})" if (lasted := _step_duration(step, None)) else "") for step in path
        ]
        if len(shown) > _PATH:
            shown[_PATH // 2 : -_PATH // 2] = [f"… {len(shown) - _PATH:,} more …"]
        yield f"critical path: {' → '.join(shown)}"


_PATH: Final = 12


def _end(step: StepView) -> datetime:
    assert step.ended_at is not None  # noqa: S101  # only finished steps are compared
    return step.ended_at


def _bar(view: RunView, step: StepView, until: datetime, total_s: float) -> str:
    if step.began_at is None:
        return " " * BAR
    ended = step.ended_at or until
    first = min(BAR - 1, int((step.began_at - view.created_at).total_seconds() / total_s * BAR))
    last = min(BAR, max(first + 1, round((ended - view.created_at).total_seconds() / total_s * BAR)))
    return " " * first + _mark(step) * (last - first) + " " * (BAR - last)


def _mark(step: StepView) -> str:
    """Return the character that a step's bar is drawn with."""
    if step.state in _MARKS:
        return _MARKS[step.state]
    if _only_waited(step):
        return "…"
    return "█" if step.ended_at else "▒"


def _step_duration(step: StepView, until: datetime | None) -> str:
    ended = step.ended_at or (until if step.state in {"running", "retrying", "waiting"} else None)
    if step.began_at is None or ended is None:
        return ""
    return ("waited " if _only_waited(step) else "") + _duration((ended - step.began_at).total_seconds())


def _only_waited(step: StepView) -> bool:
    return step.task is None and step.items is None


def _took(view: RunView) -> str:
    return _duration(((view.ended_at or datetime.now(UTC)) - view.created_at).total_seconds())


def _duration(seconds: float) -> str:
    return span(seconds) if seconds >= 1 else f"{max(0.0, seconds) * 1000:.0f} ms"


def _note(step: StepView) -> str:
    parts = []
    if step.items is not None:
        counts = [f"{step.done - step.cancelled:,} of {step.items:,}"]
        counts += [
            f"{count:,} {state}" for count, state in ((step.failed, "failed"), (step.cancelled, "cancelled")) if count
        ]
        parts.append(", ".join(counts))
    if step.children:
        more = f" and {len(step.children) - 1:,} more" if len(step.children) > 1 else ""
        parts.append(f"child {step.children[0]}{more}")
    if step.truncated:
        parts.append(f"{step.truncated:,} truncated")
    if step.attempts > 1:
        parts.append(f"{step.attempts} attempts")
    if step.failure is not None:
        parts.append(str(step.failure).partition("\n")[0][:_SHORT])
    if step.state == "waiting":
        rejected = f"; its filter rejected {amount(step.kept, 'event')}" if step.kept else ""
        parts.append(f"waits for {step.event}{rejected}")
    elif step.kept:
        parts.append(f"{amount(step.kept, 'event')} {step.event} kept for it")
    return "; ".join(parts)


def element_advice(view: RunView, steps: Sequence[StepView]) -> Iterator[str]:
    """Yield how to go on without an element, if the failure of one has failed the run."""
    for step in steps:
        if step.failed and view.failure is not None and view.failure.message.startswith(f"step {step.id!r} "):
            advice = "to go on without the elements that fail, give the step `on_failure: continue`"
            yield f"{amount(step.failed, 'element')} of {step.id} failed; {advice}"


def timeout_advice(view: RunView, steps: Sequence[StepView]) -> Iterator[str]:
    """Yield how not to miss an event, if the run has failed and a step's wait has timed out."""
    for step in steps if view.failure is not None else ():
        if _only_waited(step) and step.failure is not None and step.failure.kind == "TimedOut":
            yield (
                f"an event that is emitted before {step.id} waits is dropped; one that is sent to its run is kept: "
                'use `wsaios workflow signal RUN EVENT`, or see "Wait for a webhook" in how-to/run-a-nightly-job.md'
            )


def log_advice(steps: Sequence[StepView], ledger: str | None) -> Iterator[str]:
    """Yield how to read what these steps' commands have printed."""
    at = ledger_flag(ledger)
    for step in steps:
        if not step.does.startswith("command ") or step.began_at is None:
            continue
        task = step.task or step.failed_task
        how = (
            f"wsaios task logs {task}{at}" if task else f"wsaios task logs TASK{at}, with a TASK of `wsaios task list`"
        )
        yield f"to read what {step.id} printed: {how}"


def failure_advice(steps: Sequence[StepView], ledger: str | None) -> Iterator[str]:
    """Yield how to see the whole error of each failed task. `log_advice` covers the commands."""
    for step in steps:
        if step.failure is None or step.children or step.does.startswith("command "):
            continue
        if task := step.task or step.failed_task:
            yield f"to see why {step.id} failed: wsaios task show {task}{ledger_flag(ledger)}"


def kept_line(steps: Sequence[StepView], before: RunView) -> str:
    """Name the steps that a retry has kept. `before` is the run as it had ended."""
    kept = []
    ended_at = before.ended_at or before.created_at
    for step in steps:
        if step.ended_at is not None and step.ended_at <= ended_at:
            kept.append(step.id)
        elif step.began_at is not None and step.began_at <= ended_at:
            kept.append(f"the finished elements of {step.id}")
    return f"keeping {', '.join(kept) or 'no step'}"
