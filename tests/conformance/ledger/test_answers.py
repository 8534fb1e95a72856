"""The index of answers: written by commits, read by row or request, and deleted with its batch."""

from msgspec.structs import replace

from tests.conformance.ledger.ledger_owner import NOW_US, batch, outcome, shard, task
from wsaios.kernel.batches.answer_index import Completion, IndexEntry
from wsaios.kernel.ports.ledger import EntriesOfRequests, EntriesOfRows, LastOccurrences

WHOLE = Completion("stop", output_tokens=3, thinking="\0é")


def test_an_entry_is_found_by_its_request_once_it_has_a_job_or_an_answer(owner):
    asked, request = IndexEntry(50, 1, "m", "d", 0, 20), EntriesOfRequests((("d", 0), ("other", 0)))
    owner.write(batches=[batch(50)], entries=[replace(asked, digest="before"), asked, IndexEntry(50, 2, "m", "d", 1)])
    assert owner.ask(EntriesOfRows(50, "m", (1, 3))).entries == [asked]
    assert owner.ask(request).entries == []
    owner.write(entries=[IndexEntry(50, 1, "m", job="j"), IndexEntry(50, 2, "m", job="j")])
    assert owner.ask(request).entries == [replace(asked, job="j")]
    owner.write(entries=[IndexEntry(50, row, "m", completion=WHOLE, data=b'"a"') for row in (1, 3)])
    owner.write(entries=[IndexEntry(50, 1, "m", completion=Completion(), data=b'"too late"')])
    assert owner.ask(request).entries == [replace(asked, completion=WHOLE, data=b'"a"')]
    assert owner.ask(EntriesOfRows(50, "m", (3,))).entries == []


def test_an_empty_completion_can_still_be_replaced(owner):
    entry = IndexEntry(50, 1, "f", "d", completion=Completion())
    owner.write(batches=[batch(50)], entries=[entry])
    owner.write(entries=[IndexEntry(50, 1, "f", completion=WHOLE)])
    assert owner.ask(EntriesOfRequests((("d", 0),))).entries == [replace(entry, completion=WHOLE)]


def test_equal_requests_are_counted_within_their_batch(owner):
    rows = [(50, "a", 0), (50, "a", 1), (50, "a", 2), (50, "b", 0), (51, "b", 0), (51, "b", 1), (51, "c", 0)]
    entries = [IndexEntry(number, row, "m", digest, nth) for row, (number, digest, nth) in enumerate(rows)]
    owner.write(batches=[batch(50), batch(51)], entries=entries)
    assert owner.ask(LastOccurrences(50, ("a", "b", "c"))).occurrences == {"a": 2, "b": 0}


def test_pruning_a_batch_deletes_only_its_own_entries(owner):
    batches = [batch(50, rows=1, ended={6: 1}), batch(51, rows=1, ended={6: 1}, keep=True)]
    owner.write(shards=[shard(2, batch=50), shard(3, batch=51)], batches=batches)
    owner.end(*map(outcome, owner.add(task(1, shard=2), task(2, shard=3))))
    pruned, kept = (IndexEntry(49 + row, row, "m", "d", completion=WHOLE) for row in (1, 2))
    owner.write(entries=[pruned, replace(pruned, handler="n"), kept])
    while owner.ledger.prune(NOW_US * 2, 1):
        assert owner.ledger.reads().batch(50) is not None
    assert owner.ledger.reads().batch(50) is None
    assert owner.ask(EntriesOfRequests((("d", 0),))).entries == [kept]


def test_the_newest_entries_of_a_request_are_those_of_the_last_batch_that_has_an_answer_or_a_job(owner):
    newest = [IndexEntry(52, 1, handler, "d", completion=WHOLE) for handler in ("m", "n")]
    newest.append(IndexEntry(51, 2, "m", "d", 1, job="j"))
    older = [IndexEntry(50, 3, "m", "d", completion=WHOLE), IndexEntry(50, 4, "m", "d", 1, completion=WHOLE)]
    unanswered = IndexEntry(53, 5, "m", "d")
    owner.write(batches=[batch(number) for number in range(50, 54)], entries=[*newest, unanswered])
    owner.write(entries=older)  # as a resumed batch does
    found = owner.ask(EntriesOfRequests((("d", 0), ("d", 1), ("d", 2), ("other", 0)), only_newest=True)).entries
    assert sorted(found, key=lambda entry: (entry.task, entry.handler)) == newest
    for number, last in {49: {}, 50: {"d": 1}, 52: {"d": 0}, 53: {"d": 0}, 54: {}}.items():
        assert owner.ask(LastOccurrences(number, ("d",))).occurrences == last
