"""Find the batches that may have answers to reuse, and read those answers."""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

import msgspec

from wsaios.kernel.batch_definition import RESULT_SEPARATOR, definition_of, handlers_of
from wsaios.kernel.cascade import CascadeRow, is_kept
from wsaios.kernel.ports.filters import ID_MAX, BatchFilter
from wsaios.kernel.ports.ledger import ById, FactOf, Reads
from wsaios.kernel.reuse import MODEL_HISTORY, History
from wsaios.kernel.states import State
from wsaios.kernel.task import MODEL, Batch, BatchState, Body, Codec, Outcome
from wsaios.kernel.usage import Spend
from wsaios.scheduler.core.state.task_table import PASSED_ON

_PAGE: Final = 500
_RUNNING: Final = int(State.RUNNING)
_SUCCEEDED: Final = int(State.SUCCEEDED)
_EMPTY: Final = frozenset({b'""', b"null"})
_COMPLETE: Final = frozenset({None, "stop", "length"})
Period = tuple[int, int]
"""A start and an end in µs UTC. The end does not belong to it."""


class Stage(NamedTuple):
    """A stage whose answers are wanted: its model's fingerprints, and its template if it is a later one."""

    fingerprints: Sequence[str]
    template: str | None = None


class Answered(NamedTuple):
    """What a row's first `stages` stages have returned. `row` is its stored row, if its batch has several stages."""

    stages: int
    result: bytes
    spend: Spend | None
    thinking: str
    row: bytes = b""
    cheap: CascadeRow | None = None


class Source:
    """A batch that may have answers to reuse, because its first stages used the same models as the searching batch.

    Attributes:
        periods: For each of these stages, the periods in which its handler had that model's fingerprint.
    """

    def __init__(self, batch: Batch, periods: list[list[Period]]) -> None:
        self.batch = batch
        self.periods = periods
        self._handlers = handlers_of(batch)

    def answers(self, reads: Reads, ids: Sequence[int]) -> dict[int, list[Answered]]:
        """Return, by row, the answers that the wanted models gave to these rows, starting with the latest stage."""
        ended, _ = reads.ends(ids)
        if len(self._handlers) == 1:
            return {
                outcome.id: [Answered(1, result, _ending(outcome.body.spend), outcome.body.thinking)]
                for outcome, result, _ in ended
                if outcome.state == _SUCCEEDED
                and not is_kept(outcome.body.cascade)
                and self._is_reusable(outcome, result)
            }
        live = reads.asked(ById(tuple(ids))).tasks
        rows: dict[int, tuple[Body, bytes | None]] = {task.id: (task.body, None) for task in live}
        rows |= {
            outcome.id: (outcome.body, result if outcome.state == _SUCCEEDED else None) for outcome, result, _ in ended
        }
        return {
            number: list(self._of_stages(*rows[number], payload.data))
            for number, payload in reads.payloads(list(rows)).items()
            if payload.codec == Codec.RAW
        }

    def _is_reusable(self, outcome: Outcome, result: bytes) -> bool:
        history, spend = outcome.body.history, outcome.body.spend
        started_us = history[-2][1] if history[1:] else outcome.ended_us
        for first_us, last_us in self.periods[0]:
            if first_us <= started_us and outcome.ended_us < last_us:
                # Release 0.2.0 let rows succeed with answers that were empty, filtered or broken off.
                return first_us > 0 or (result not in _EMPTY and (spend is None or spend.finish_reason in _COMPLETE))
        return False

    def _of_stages(self, body: Body, final: bytes | None, stored: bytes) -> Iterator[Answered]:
        row, *passed = stored.split(RESULT_SEPARATOR)
        at = len(self._handlers) - 1 - len(body.then)
        # A row that reused an answer has no results for the stages before it. A row that has moved to another stage
        # since `body` was read has more than `at` results.
        results = dict(enumerate(passed, 1)) if len(passed) >= at else {at: passed[-1]} if passed else {}
        if final is not None:
            results[at + 1] = final
        done = at + (final is not None)
        starts = [time_us for state, time_us, *_ in body.history if state == _RUNNING]
        ends = [time_us for state, time_us, _, why in body.history if state == _SUCCEEDED or PASSED_ON in (why or "")]
        if not (starts and ends) or body.spilled or is_kept(body.cascade):
            return
        cut_off = body.spend is not None and body.spend.truncated > 0
        for stages in range(min(done, len(self.periods)), 0, -1):
            if stages not in results or not all(_within(each, starts[0], ends[-1]) for each in self.periods[:stages]):
                continue
            # A row's usage is a sum, which does not say at which of several models an answer was cut off.
            if not any(name.startswith(MODEL) for name in self._handlers[stages:done]):
                yield Answered(stages, results[stages], _ending(body.spend), body.thinking, row)
            elif not cut_off:
                yield Answered(stages, results[stages], None, "", row)


class CheapSource(Source):
    """A batch with the wanted cheap model. Its `periods` are those of the expensive model and of the cheap one."""

    def answers(self, reads: Reads, ids: Sequence[int]) -> dict[int, list[Answered]]:
        """Return, by row, the cheap answers that were kept, or that the expensive model has not replaced yet."""
        ended, _ = reads.ends(ids)
        rows = [(task.id, task.body, b"") for task in reads.asked(ById(tuple(ids))).tasks]
        rows += [(outcome.id, outcome.body, result) for outcome, result, _ in ended]
        found = {}
        for number, body, result in rows:
            row = body.cascade
            if (
                row is None
                or row.score is None
                or not all(_within(each, body.accepted_us, body.history[-1][1]) for each in self.periods)
            ):
                continue
            if answer := row.answer or (result.decode() if is_kept(row) and len(self._handlers) == 1 else ""):
                cheap = CascadeRow(asked=True, score=row.score, answer=answer, tokens=row.tokens)
                found[number] = [Answered(1, b"", None, "", cheap=cheap)]
        return found


def cheap_sources(reads: Reads, sources: Sequence[Source], fingerprints: Sequence[str]) -> list[Source]:
    """Return those of the `sources` whose cheap model has had one of these fingerprints."""
    found: list[Source] = []
    for source in sources:
        if (handler := definition_of(source.batch.meta).cheap_handler) is not None:
            changes = [*next(iter(reads.asked(FactOf(MODEL_HISTORY, handler)).facts), []), (ID_MAX, "")]
            if periods := [(start, end) for (start, each), (end, _) in pairwise(changes) if each in fingerprints]:
                found.append(CheapSource(source.batch, [source.periods[0], periods]))
    return found


def sources_for(reads: Reads, tenant: str, stages: Sequence[Stage], but: int = 0) -> list[Source]:
    """Return the tenant's batches, apart from `but`, that may have answers.

    Those that share the most stages come first, and among those the newest.
    """
    histories: dict[str, History] = {}

    def periods_of(batch: Batch, handler: str, stage: Stage) -> list[Period]:
        if handler not in histories:
            histories[handler] = next(iter(reads.asked(FactOf(MODEL_HISTORY, handler)).facts), [])
        changes = [(0, _earlier_fingerprint(batch)), *histories[handler], (ID_MAX, "")]
        return [
            (start_us, end_us)
            for (start_us, fingerprint), (end_us, _) in pairwise(changes)
            if fingerprint in stage.fingerprints and end_us > batch.created_us
        ]

    found = []
    for batch in _batches(reads, tenant):
        handlers = handlers_of(batch)
        if batch.id == but or not batch.handler.startswith(MODEL) or not (batch.ended.get(_SUCCEEDED) or handlers[1:]):
            continue
        templates, periods = definition_of(batch.meta).then_prompts, list[list[Period]]()
        for handler, stage in zip(handlers, stages, strict=False):
            if templates.get(handler) != stage.template or not (same := periods_of(batch, handler, stage)):
                break
            periods.append(same)
        if periods:
            found.append(Source(batch, periods))
    return sorted(found, key=lambda source: -len(source.periods))


def _batches(reads: Reads, tenant: str) -> Iterator[Batch]:
    where = BatchFilter(tenant=tenant, states=(int(BatchState.SEALED),))
    while page := reads.batch_list(_PAGE, where):
        yield from page
        where = msgspec.structs.replace(where, before=page[-1].id)


def _earlier_fingerprint(batch: Batch) -> str:
    """Return the fingerprint that a ``batch run`` has stored, for the time before the ledger had model histories."""
    revisions = batch.meta.get("revisions")
    return f"{batch.meta.get('models')}/{revisions.get(batch.handler)}" if isinstance(revisions, dict) else ""


def _within(periods: list[Period], start_us: int, end_us: int) -> bool:
    return any(first <= start_us and end_us < last for first, last in periods)


def _ending(spend: Spend | None) -> Spend | None:
    """Return the part of a row's usage that says how its answer ended."""
    return (
        None
        if spend is None
        else Spend(truncated=spend.truncated, finish_reason=spend.finish_reason, cut_prompts=spend.cut_prompts)
    )
