"""Write and read DBOS's streams, as `benchmarks.workloads.live_text` does with live text.

Usage: URL for the worker, or URL DELAYS_FILE for the reader.
"""

import asyncio
import sys
import time
from collections.abc import AsyncIterator

from dbos import DBOS, DBOSClient
from sqlalchemy import create_engine

from benchmarks.peers.protocol import time_cases
from benchmarks.peers.stream_delays import TOKEN_MS, record_delays


@DBOS.step()
async def generate(tokens: int) -> None:
    """Write each token when it is due. Unlike WSAIOS's worker, this one is spared the model's HTTP stream."""
    begun_s = time.monotonic()
    for number in range(1, tokens + 1):
        due_s = begun_s + number * TOKEN_MS / 1000
        await asyncio.sleep(due_s - time.monotonic())
        await DBOS.write_stream_async("answer", f"{due_s:.4f} ")


@DBOS.workflow()
async def reply(tokens: int) -> None:
    """Stream one answer."""
    await generate(tokens)


async def ready() -> None:
    """Do nothing. That this case is answered shows that the worker has started."""


def _work(url: str) -> None:
    # By default SQLAlchemy pings the connection before each transaction.
    engine = {"pool_pre_ping": False}
    DBOS(config={"name": "bench", "system_database_url": url, "log_level": "ERROR", "db_engine_kwargs": engine})
    DBOS.launch()
    DBOS.register_queue("replies")
    asyncio.run(time_cases(ready))
    DBOS.destroy()


def _read(url: str, path: str) -> None:
    # The client's own engine would ping its connections, and have only five of them.
    client = DBOSClient(system_database_engine=create_engine(url, pool_size=20), use_listen_notify=True)

    async def read(tokens: int) -> AsyncIterator[str]:
        handle = await client.enqueue_async({"queue_name": "replies", "workflow_name": "reply"}, tokens)
        async for text in client.read_stream_async(handle.workflow_id, "answer", polling_interval_sec=0.1):
            yield text

    async def streams(count: int, tokens: int) -> None:
        await record_delays(read, count, tokens, path)

    asyncio.run(time_cases(streams))
    client.destroy()


if __name__ == "__main__":
    database = sys.argv[1].replace("postgresql://", "postgresql+psycopg://")
    if sys.argv[2:]:
        _read(database, sys.argv[2])
    else:
        _work(database)
