import random

import pytest

from wsaios.server.kafka.progress import Progress


def read(progress, offsets, digest="{:x}"):
    return [offset for offset in offsets if progress.begin(offset, digest.format(offset))]


@pytest.mark.parametrize("seed", range(20))
def test_a_series_of_readers_finishes_each_record_exactly_once(seed):
    randomness = random.Random(seed)
    topic = sorted(randomness.sample(range(100), 60))  # compaction and transactions leave gaps
    committed = (0, "")
    finished = []
    while committed[0] <= topic[-1]:
        progress = Progress(*committed)
        assert progress.to_commit(committed[0]) == committed
        ahead = [offset for offset in topic if offset >= committed[0]]
        taken = ahead[: randomness.randint(1, len(ahead))]
        begun = read(progress, taken)
        # A note needs an unfinished record, whose digest it holds.
        for offset in begun if taken == ahead else begun[:-1]:
            if randomness.random() < 0.6:
                progress.finish(offset)
                finished.append(offset)
        previous, committed = committed, progress.to_commit(taken[-1] + 1)
        assert committed[0] >= previous[0]
        assert set(finished) >= {offset for offset in topic if offset < committed[0]}
    assert sorted(finished) == topic


def test_a_note_about_other_records_skips_nothing():
    progress = Progress(0)
    read(progress, range(3))
    progress.finish(1)
    assert read(Progress(*progress.to_commit(3)), range(3)) == [0, 2]
    assert read(Progress(*progress.to_commit(3)), range(3), digest="f{:x}") == [0, 1, 2]
    assert read(Progress(0, "of another program 1+1"), range(3)) == [0, 1, 2]


def test_a_long_note_fits_the_brokers_limit_and_skips_only_finished_records():
    progress = Progress(0)
    read(progress, range(20_000))
    for offset in range(1, 20_000, 2):
        progress.finish(offset)
    offset, note = progress.to_commit(20_000)
    assert len(note) <= 4096
    assert set(range(0, 20_000, 2)) < set(read(Progress(offset, note), range(20_000))) < set(range(20_000))
