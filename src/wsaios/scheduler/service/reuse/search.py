"""Match the rows of a batch with the answered rows of other batches. All functions block while they read."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from wsaios.kernel.batch_definition import definition_of, handlers_of
from wsaios.kernel.ports.ledger import Reads
from wsaios.kernel.record import RecordChange
from wsaios.kernel.reuse import FoundAnswer, Search
from wsaios.kernel.stage import queues
from wsaios.kernel.task import Batch
from wsaios.scheduler.planning.rendering import RESULT, decode_row, split_stored
from wsaios.scheduler.planning.template import path_from, template_of, value_of
from wsaios.scheduler.service.reuse.request_keys import UNKNOWN, RequestKeys, keys_of
from wsaios.scheduler.service.reuse.sources import Answered, Source, Stage, cheap_sources, sources_for

_Offers = dict[int, list[Answered]]
"""For each row that needs an answer, the earlier answers that it could reuse, best first."""


class Step(NamedTuple):
    """The result of a short part of a search: answers for the core, and request keys to store."""

    answers: list[FoundAnswer]
    records: list[RecordChange]


def search_for_batch(reads: Reads, search: Search, now_us: int) -> Iterator[Step]:
    """Yield the answers that other batches of the same tenant have for the unfinished rows of a batch."""
    batch = reads.batch(search.batch)
    if batch is None:
        return
    templates = definition_of(batch.meta).then_prompts
    stages = [
        Stage(each, templates.get(name)) for each, name in zip(search.fingerprints, handlers_of(batch), strict=False)
    ]
    if not (sources := sources_for(reads, batch.tenant, stages, but=batch.id)):
        return
    wanted: dict[bytes, int] = {}
    for ids, keys, records in keys_of(reads, batch, now_us):
        wanted.update(zip(keys, ids, strict=True))
        if any(batch.ended.values()):
            ended = {number for number, _ in reads.ended_ids(ids[0], ids[-1], len(ids))}
            for key in (key for key, number in zip(keys, ids, strict=True) if number in ended):
                wanted.pop(key, None)
        yield Step([], records)
    wanted.pop(UNKNOWN, None)
    yield from _match(reads, sources, wanted, partial(_fitting, reads, batch, stages), now_us)
    if search.cheap_fingerprints:
        yield from _match(reads, cheap_sources(reads, sources, search.cheap_fingerprints), wanted, dict, now_us)


def reusable_rows(
    reads: Reads, tenant: str, fingerprints: Sequence[str], rows: Iterable[Mapping[str, Any]], now_us: int
) -> set[int]:
    """Return the 0-based numbers of the `rows`, which are a model's arguments, for which the ledger has answers."""
    if not (sources := sources_for(reads, tenant, [Stage(fingerprints)])):
        return set()
    keys = RequestKeys()
    wanted = {keys.next(row): number for number, row in enumerate(rows)}
    return {each.task for step in _match(reads, sources, wanted, dict, now_us) for each in step.answers}


def _match(
    reads: Reads, sources: list[Source], wanted: dict[bytes, int], fitting: Callable[[_Offers], _Offers], now_us: int
) -> Iterator[Step]:
    """Yield the first usable answer for each row in `wanted`, and remove those rows from it.

    `wanted` maps request keys to rows.
    """
    for source in sources:
        if not wanted:
            return
        for ids, keys, records in keys_of(reads, source.batch, now_us):
            matching = {number: key for number, key in zip(ids, keys, strict=False) if key in wanted}
            answers = source.answers(reads, list(matching)) if matching else {}
            origins = {wanted[matching[number]]: number for number in answers}
            found = []
            for task, offers in fitting({task: answers[number] for task, number in origins.items()}).items():
                if offers:
                    del wanted[matching[origins[task]]]
                    stages, result, spend, thinking, _, cheap = offers[0]
                    found.append(FoundAnswer(task, origins[task], stages, result, spend, thinking, cheap))
            yield Step(found, records)


def _fitting(reads: Reads, batch: Batch, stages: list[Stage], offers: _Offers) -> _Offers:
    """Return the offers that a batch with several stages can use.

    An answer of a later stage is dropped if that stage's template was filled with different column values. An answer is
    also dropped if it would next enter a queue that rejects or drops rows when it is full.
    """
    later = queues(batch.meta)
    if not (later and offers):
        return offers
    payloads = reads.payloads(list(offers))

    def fits(task: int, offer: Answered) -> bool:
        if offer.stages <= len(later) and later[offer.stages - 1].overflow != "wait":
            return False
        templates = [stage.template for stage in stages[: offer.stages] if stage.template is not None]
        return not templates or _values(templates, payloads[task].data) == _values(templates, offer.row)

    return {task: [offer for offer in each if fits(task, offer)] for task, each in offers.items() if task in payloads}


def _values(templates: list[str], stored: bytes) -> str:
    """Return the values that templates take from a stored row, for comparison.

    They are returned as text, because 1, 1.0 and true are equal in Python but give different prompts.
    """
    row = decode_row(split_stored(stored)[0])
    columns = (column for text in templates for column in template_of(text).columns if column != RESULT)
    return repr([value_of(column, row) for column in columns if column in row or path_from(RESULT, column) is None])
