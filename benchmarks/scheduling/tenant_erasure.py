"""Time the erasure of a tenant with 100 tasks, alone and beside many finished tasks of others.

Usage: ``python -m benchmarks.scheduling.tenant_erasure [--tasks 1000000] [--ledger sqlite|postgres]``.
A thousand of the others' tasks really run, and SQL copies those.
"""

import argparse
import tempfile
import time
from contextlib import closing
from statistics import median
from typing import Final

import apsw
import asyncpg

from benchmarks.harness.figures import MS
from benchmarks.harness.loops import run
from benchmarks.harness.processes import BenchmarkFailed
from benchmarks.harness.servers import Servers
from benchmarks.harness.targets import at_most, show_ratio
from wsaios import Scheduler
from wsaios.kernel.ids import join

LEDGERS: Final = ("sqlite", "postgres")
_ERASED_TASKS: Final = 100
_REAL_TASKS: Final = 1000
_OTHER_TENANTS: Final = 50
_ROUNDS: Final = 9
_ID_STEP: Final = join(600_000, 0, 0)
"""Each copy's ids are ten minutes older than those of the one before."""
COPIED_COLUMNS: Final = {
    "outcome": "fence, state, shard, ended_us, key, expires_us, codec, failure, body, result",
    "payload": "codec, data",
}


async def ship(note: str) -> str:
    """Return the note."""
    return note


def _scheduler(url: str) -> Scheduler:
    scheduler = Scheduler(url)
    scheduler.add_handler("ship", ship)
    return scheduler


async def _run_tasks(scheduler: Scheduler, tenants: list[str]) -> None:
    tasks = [await scheduler.submit("ship", {"note": "Leave it at the door."}, tenant=tenant) for tenant in tenants]
    for task in tasks:
        await task.result()


async def _fill(url: str, tasks: int) -> None:
    async with _scheduler(url) as scheduler:
        await _run_tasks(scheduler, [f"other{number % _OTHER_TENANTS}" for number in range(_REAL_TASKS)])
    copies = tasks // _REAL_TASKS
    numbers = f"WITH RECURSIVE copy (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM copy WHERE n < {copies - 1})"  # noqa: S608
    script = "".join(
        f"{numbers} INSERT INTO {table} (id, {columns}) "  # noqa: S608  # constants only
        f"SELECT id - n * {_ID_STEP}, {columns} FROM copy CROSS JOIN {table} ORDER BY 1;"
        for table, columns in COPIED_COLUMNS.items()
    )
    script += f"UPDATE shard SET tasks = tasks * {copies};"  # noqa: S608  # a number
    await run_script(url, script)


async def run_script(url: str, script: str) -> None:
    """Run SQL on a ledger that no scheduler has open."""
    if url.startswith("sqlite"):
        with closing(apsw.Connection(url.removeprefix("sqlite:///"))) as database:
            database.execute(script)
        return
    server, _, schema = url.partition("?schema=")
    connection = await asyncpg.connect(server, server_settings={"search_path": schema or "wsaios"})
    try:
        await connection.execute(script + "ANALYZE")
    finally:
        await connection.close()


async def _erasure_ms(scheduler: Scheduler) -> float:
    await _run_tasks(scheduler, ["ann"] * _ERASED_TASKS)
    begun = time.perf_counter()
    report = await scheduler.erase(tenant="ann")
    elapsed_ms = (time.perf_counter() - begun) * MS
    if report.tasks != _ERASED_TASKS or report.not_erased:
        message = f"the erasure reported {report}"
        raise BenchmarkFailed(message)
    return elapsed_ms


async def _measure(empty_url: str, full_url: str, tasks: int) -> None:
    await _fill(full_url, tasks)
    async with _scheduler(empty_url) as empty, _scheduler(full_url) as full:
        # They take turns, so that other load on the machine affects both alike.
        pairs = [(await _erasure_ms(empty), await _erasure_ms(full)) for _ in range(_ROUNDS)]
    alone_ms, beside_ms = map(median, zip(*pairs, strict=True))
    show_ratio("  ms beside the others ÷ alone", beside_ms, alone_ms, at_most(2))


def main() -> None:
    """Measure each database."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tasks", type=int, default=1_000_000, help="tasks of other tenants (1,000,000)")
    parser.add_argument("--ledger", choices=LEDGERS, action="append", help="measure only this one (default: both)")
    options = parser.parse_args()
    for ledger in options.ledger or LEDGERS:
        print(f"{options.tasks:,} tasks on {ledger}, the median of {_ROUNDS} erasures")
        with tempfile.TemporaryDirectory(prefix="erasure-") as folder, Servers() as servers:
            server = servers.postgres().url.partition("?")[0] if ledger == "postgres" else ""
            empty, full = (
                f"{server}?schema={name}" if server else f"sqlite:///{folder}/{name}.db" for name in ("alone", "beside")
            )
            run(_measure(empty, full, options.tasks), "uvloop")


if __name__ == "__main__":
    main()
