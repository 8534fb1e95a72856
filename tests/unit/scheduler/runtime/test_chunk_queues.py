"""Chunks from an engine that may lose or repeat them."""

from wsaios.kernel.ports.engine import Chunk, Started
from wsaios.scheduler.runtime.chunk_queues import MAX_BYTES, ChunkQueues


def chunks(queue, *numbers, size=1):
    return [Chunk(1, 2, queue.address, number, b"%d" % number * size) for number in numbers]


async def test_chunks_reach_only_their_reader_once_and_never_the_core():
    queues = ChunkQueues()
    with queues.open() as mine, queues.open() as other:
        assert queues.divert([*chunks(mine, 0, 1, 1), Started(1, 2), *chunks(other, 0)]) == [Started(1, 2)]
        assert (await mine.take(), await other.take()) == ([b"0", b"1"], [b"0"])
    assert queues.divert(chunks(mine, 2)) == []
    mine.close()
    assert await mine.take() is None


async def test_nothing_is_delivered_after_a_gap():
    queues = ChunkQueues()
    with queues.open() as queue:
        queues.divert(chunks(queue, 0, 2, 1))
        assert (await queue.take(), queue.broken.result()) == ([b"0"], "a part of the answer was lost")


async def test_only_unread_chunks_count_towards_the_bound():
    queues = ChunkQueues()
    with queues.open() as queue:
        queues.divert(chunks(queue, 0, size=MAX_BYTES + 1))
        await queue.take()
        queues.divert(chunks(queue, 1, size=MAX_BYTES))
        assert not queue.broken.done()
        queues.divert(chunks(queue, 2))
        assert "too slowly" in queue.broken.result()
