"""Gateway requests that must not be dispatched."""

import json

from wsaios.kernel.ports.engine import Attempt, Chunk, Work
from wsaios.scheduler.runtime.abandoned_calls import without_abandoned_calls
from wsaios.scheduler.runtime.chunk_queues import ChunkQueues


async def test_a_request_that_starts_again_does_not_continue_the_stream_of_its_first_attempt():
    queues = ChunkQueues()
    with queues.open() as queue:
        arguments = json.dumps({"reply_to": queue.address, "streamed": True}).encode()
        work = Work("model/chat", "default", [Attempt(1, 2, 1, 0, arguments, "default")], at_most_once=True)
        assert without_abandoned_calls([work], queues) == ([work], [])
        queues.deliver(Chunk(task=1, fence=2, address=queue.address, number=0, data=b"{}"))
        remaining, (cancellation, _) = without_abandoned_calls([work], queues)
    assert (remaining, cancellation.verb) == ([], "cancel")
