"""Checking feedback, and passing it to the core."""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from wsaios.kernel.errors import InvalidInput, Unacknowledged, WsaiosError
from wsaios.kernel.goals.cycle import MAX_VALUE
from wsaios.kernel.goals.feedback import CYCLE_IDS, FEEDBACK, MAX_REPORTS, CycleRef, Refusal, Report, fact_key
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.ports.change import Change, Sink
from wsaios.kernel.ports.components import Goals
from wsaios.kernel.ports.events import Barrier
from wsaios.kernel.ports.ledger import ById, Reads, RecordsByKey
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.posting import post
from wsaios.scheduler.service.storage.async_reads import AsyncReads

_ID: Final = re.compile(r"(task|run)_[0-9a-z]{1,32}")
Accepted = list[tuple[CycleRef, Mapping[str, object]]]


class FeedbackService:
    """Finds the cycles that reports name, and sends the accepted values to `sink` as facts.

    A report is accepted or refused as a whole. Unless `tenant` is empty, only the cycles of its goals exist.
    """

    def __init__(self, loop: Loop, reads: AsyncReads, goals: Goals, sink: Sink) -> None:
        self._loop = loop
        self._reads = reads
        self._goals = goals
        self._sink = sink

    async def record(self, reports: Sequence[Report], tenant: str, *, skips_unread: bool) -> list[Refusal]:
        """Return the refusals, once the other reports are durable and their finished cycles have been scored.

        With `skips_unread`, values that a goal's metric does not read are left out instead of being refused.
        """
        if len(reports) > MAX_REPORTS:
            raise InvalidInput("feedback", f"a request may have at most {MAX_REPORTS:,} reports")
        cycles = await self._reads.in_thread(_find_cycles, self._reads.blocking, reports)
        accepted, refusals = self._check(reports, cycles, tenant, skips_unread=skips_unread)
        self._accept(_changes(accepted))
        try:
            await post(self._loop, Barrier)
            for cycle, _ in accepted:
                while self._is_scoring(cycle):
                    await post(self._loop, Barrier)
            await post(self._loop, Barrier)
        except WsaiosError as error:
            raise Unacknowledged(str(error)) from error
        return refusals

    def record_now(self, report: Report, tenant: str) -> list[Refusal]:
        """Block the event loop until a report is durable or refused. Its cycle is scored in the next steps."""
        cycles = _find_cycles(self._reads.blocking, [report])
        accepted, refusals = self._check([report], cycles, tenant, skips_unread=False)
        if changes := _changes(accepted):
            self._loop.store_facts_now([(change.component, change.key, change.value) for change in changes])
            self._accept(changes)
        return refusals

    def _accept(self, changes: Iterable[Change]) -> None:
        """Pass checked values to the core, which adds them to its next commit."""
        if not self._loop.running():
            raise self._loop.not_running()
        for change in changes:
            self._sink(change)

    def _is_scoring(self, cycle: CycleRef) -> bool:
        core = self._loop.core
        return core is not None and core.late_scores is not None and core.late_scores.is_scoring(cycle)

    def _check(
        self, reports: Sequence[Report], cycles: Mapping[str, CycleRef], tenant: str, *, skips_unread: bool
    ) -> tuple[Accepted, list[Refusal]]:
        accepted: Accepted = []
        refusals = []
        for index, report in enumerate(reports):
            cycle = cycles.get(report.task_id)
            goal = None if cycle is None else self._goals.find(cycle.goal)
            if cycle is None or goal is None or tenant not in {"", goal.tenant}:
                refusals.append(Refusal(index, report.task_id))
                continue
            names = goal.options.feedback_names
            values = {name: value for name, value in report.values.items() if name in names or not skips_unread}
            if reason := _flaw(values, names):
                refusals.append(Refusal(index, report.task_id, reason))
            else:
                accepted.append((cycle, values))
        return accepted, refusals


def _changes(accepted: Accepted) -> list[Change]:
    return [
        Change(FEEDBACK, fact_key(cycle, name), value) for cycle, values in accepted for name, value in values.items()
    ]


def _find_cycles(reads: Reads, reports: Sequence[Report]) -> dict[str, CycleRef]:
    """Return the cycles by the ids that name them. It blocks."""
    ids = {report.task_id for report in reports if _ID.fullmatch(report.task_id)}
    cycles = _look_up(reads, ids)
    if missing := ids - cycles.keys():
        # A workflow's step gets its own entry only when it ends, which may also happen between these queries.
        runs = _runs_of_unfinished_steps(reads, missing)
        cycles |= _look_up(reads, {*missing, *runs.values()})
        cycles |= {step: cycles[run] for step, run in runs.items() if run in cycles}
    return cycles


def _look_up(reads: Reads, ids: Iterable[str]) -> dict[str, CycleRef]:
    records = reads.asked(RecordsByKey(CYCLE_IDS, tuple(ids), now_us=0)).records
    return {record.key: msgspec.json.decode(record.value, type=CycleRef) for record in records}


def _runs_of_unfinished_steps(reads: Reads, ids: Iterable[str]) -> dict[str, str]:
    numbers = []
    for task_id in ids:
        with suppress(ValueError):
            numbers.append(decode(task_id))
    tasks = reads.asked(ById(tuple(sorted(numbers)))).tasks
    return {encode(task.id): encode(task.body.step[0], "run") for task in tasks if task.body.step}


def _flaw(values: Mapping[str, float | str], names: Sequence[str]) -> str:
    """Return why a metric that reads these names cannot take the values, or an empty string."""
    if not names:
        return "the goal of this cycle no longer has the option feedback"
    for name, value in values.items():
        if name not in names:
            return f"the goal's metric does not read {name!r:.80}; it reads {', '.join(names)}"
        if isinstance(value, str) or not abs(value) < MAX_VALUE:
            return f"{name} must be a finite number within ±{MAX_VALUE:g}, not {value}"
    return "" if values else f"it has no value; the goal's metric reads {', '.join(names)}"
