"""Enter the model calls of a batch's functions in the index of answers. All functions block while they read.

Equal requests are told apart by their occurrence numbers, but calls arrive in another order in each run. If they were
only numbered, rows would swap answers, and every call that builds on one of those would be bought again.

So each call has a second entry, the *bound* one, whose digest also covers its row. A request that an earlier batch has
made several times is looked up by that entry. Any other is looked up by the request alone, so that it is still found
after the row has changed.

Neither the name of a call's step nor its ``prompt_cache_key`` matters, since agent frameworks make those up in each
run. A request is always new if it has an id that we supplied because the server gave none. A `call_many` with `reuse`,
`provider_batch` or `cheap_model` behaves like a batch of its own, and subtasks from `submit` aren't looked up.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Final

from msgspec.structs import replace

from wsaios.kernel.batches.answer_index import IndexEntry
from wsaios.kernel.batches.reuse import Calls, FoundRow, bound_handler
from wsaios.kernel.ids import IdRange, walk
from wsaios.kernel.ports.ledger import EntriesOfRows, Reads
from wsaios.scheduler.service.reuse.digests import Request
from wsaios.scheduler.service.reuse.entries import candidates_for, number_entries
from wsaios.scheduler.service.reuse.origins import Origins

_ROW: Final = ""
"""The handler of the entry that gives a row its number among the rows with the same content. It has no answer."""


def enter_calls(
    reads: Reads,
    calls: Calls,
    origins: Origins,
    rows: Sequence[tuple[FoundRow, IndexEntry]],
    requests: Mapping[int, Request],
) -> list[tuple[FoundRow, IndexEntry]]:
    """Number the entries of some calls. Return the calls that may reuse an answer, each with the entry to look up."""
    entries = [entry for _, entry in rows]
    replaces = _replaced_calls(reads, calls)
    row_entries = _row_entries(reads, calls)
    bound_entries = [
        _bound_entry(origins, entry, requests[entry.task], row_entries[calls.rows[entry.task]]) for entry in entries
    ]
    number_entries(reads, entries, origins.aliases, replaces)
    number_entries(reads, bound_entries, origins.aliases, replaces)
    repeated = _repeated_elsewhere(reads, origins, entries)
    truncated = _truncated_calls(reads, entries, replaces)
    superseded = _superseded(reads, origins, [entry for entry in entries + bound_entries if entry.task in replaces])
    wanted = []
    for (row, entry), bound_entry in zip(rows, bound_entries, strict=True):
        row.bound_entry = bound_entry
        row.other_entries = (row_entries[calls.rows[row.task]],)
        if rejected := replaces.get(row.task):
            # These overwrite the entries of the rejected answer with ones that have none.
            row.other_entries += (replace(entry, task=rejected), replace(bound_entry, task=rejected))
            row.other_entries += tuple(superseded[row.task])
            row.replaces_truncated = rejected in truncated
        else:
            wanted.append((row, bound_entry if entry.digest in repeated else entry))
    return wanted


def _bound_entry(origins: Origins, entry: IndexEntry, request: Request, row: IndexEntry) -> IndexEntry:
    of_row = request._replace(digest=f"{request.digest}/{row.digest}/{row.occurrence}")
    return origins.entry(entry.batch, entry.task, bound_handler(entry.handler), of_row)


def _row_entries(reads: Reads, calls: Calls) -> dict[int, IndexEntry]:
    """Return the numbered entries of the rows that have made the calls, by row."""
    row_ids = sorted(set(calls.rows.values()))
    payloads = reads.payloads(row_ids)
    contents = {row: payloads[row].data if row in payloads else b"" for row in row_ids}
    entries = {row: IndexEntry(calls.batch, row, _ROW, sha256(data).hexdigest()[:32]) for row, data in contents.items()}
    number_entries(reads, list(entries.values()), {})
    return entries


def _replaced_calls(reads: Reads, calls: Calls) -> dict[int, int]:
    """Return, for each call that asks again, the earlier call. The rows of a ``call_many`` are paired by position."""
    if calls.replaced_batch is None:
        return calls.replaces
    earlier, later = (reads.batch(batch_id) for batch_id in calls.replaced_batch)
    if earlier is None or later is None:
        return {}
    later_ids, earlier_ids = (walk([IdRange(*bounds) for bounds in batch.ranges]) for batch in (later, earlier))
    return dict(zip(later_ids, earlier_ids, strict=False))


def _truncated_calls(reads: Reads, entries: Sequence[IndexEntry], replaces: Mapping[int, int]) -> set[int]:
    """Return the calls that these entries replace, and whose results were cut off. A call that failed has none."""
    rejected = tuple(replaces[entry.task] for entry in entries if entry.task in replaces)
    if not rejected:
        return set()
    stored = reads.asked(EntriesOfRows(entries[0].batch, entries[0].handler, rejected)).entries
    completions = {entry.task: entry.completion for entry in stored if entry.completion is not None}
    return {
        task
        for task, completion in completions.items()
        if completion.truncated and not (completion.origin and completion.origin.cut_off)
    }


def _superseded(reads: Reads, origins: Origins, entries: Sequence[IndexEntry]) -> dict[int, list[IndexEntry]]:
    """Return, by call that asks again, entries that withdraw the answers of newer batches to the same request.

    A look-up prefers the newest batch, whose answer is most likely a copy of the rejected one.
    """
    withdrawn = defaultdict[int, list[IndexEntry]](list)
    candidates = candidates_for(reads, entries, origins, only_newest=False) if entries else []
    for entry, others in zip(entries, candidates, strict=True):
        newer = [other for other in others if other.batch > entry.batch and other.completion is not None]
        withdrawn[entry.task] += [replace(other, job="", completion=None, data=b"") for other in newer]
    return withdrawn


def _repeated_elsewhere(reads: Reads, origins: Origins, entries: Sequence[IndexEntry]) -> set[str]:
    """Return the digests of the requests for which another batch has more than one answer."""
    seconds = list({entry.digest: replace(entry, occurrence=1) for entry in entries}.values())
    candidates = candidates_for(reads, seconds, origins, only_newest=False)
    return {
        second.digest
        for second, others in zip(seconds, candidates, strict=True)
        if any(other.batch != second.batch for other in others)
    }
