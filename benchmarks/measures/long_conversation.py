"""Measure what a long conversation through the `openai` client leaves in a PostgreSQL ledger, and time its replay."""

import asyncio
import sys

import asyncpg

from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from benchmarks.harness.programs import program
from benchmarks.harness.servers import Servers
from benchmarks.measures.client_cpu import MODULE


def measure(job: Job) -> Values:
    """Hold one conversation of `turns` turns, suspend its task, and let it continue."""
    with (
        chat_server(0) as model_url,
        Servers() as servers,
        servers.database("bench_conversation") as store,
        program(sys.executable, "-m", MODULE, store.url, model_url) as run_case,
    ):
        run_case("conversations 1 5")
        before_bytes = asyncio.run(_size_bytes(store.url))
        first_s = run_case(f"suspend {job.number('turns')}")
        grown_bytes = asyncio.run(_size_bytes(store.url)) - before_bytes
        replay_s = run_case("replay")
    return {"ledger_kib": [grown_bytes / 1024], "first_s": [first_s], "replay_s": [replay_s]}


async def _size_bytes(url: str) -> int:
    """Return the size of the ledger's tables and indexes, without the space of deleted rows."""
    connection = await asyncpg.connect(url)
    try:
        await connection.execute("VACUUM FULL")
        return int(await connection.fetchval("SELECT sum(pg_total_relation_size(relid)) FROM pg_stat_user_tables"))
    finally:
        await connection.close()
