"""Time the deletion of an old chat beside 3,000 and beside 30,000 later turns of its tenant.

Usage: ``python -m benchmarks.scheduling.chat_deletion [--ledger sqlite|postgres]``.
Each turn has an idempotency key and a child task. 100 of the later turns really run, and SQL copies those.
"""

import argparse
import tempfile
import time
from statistics import median
from typing import Final

from benchmarks.harness.figures import MS
from benchmarks.harness.loops import run
from benchmarks.harness.processes import BenchmarkFailed
from benchmarks.harness.servers import Servers
from benchmarks.harness.targets import at_most, show_ratio
from benchmarks.scheduling.tenant_erasure import COPIED_COLUMNS, LEDGERS, run_script, ship
from wsaios import Context, Scheduler
from wsaios.kernel.ids import join

_SIZES: Final = (3000, 30_000)
_REAL_TURNS: Final = 100
_ROUNDS: Final = 15
_ID_STEP: Final = join(0, 1, 0)
"""Each copy's ids have another slot, and the same time."""


async def support(context: Context, chat: str) -> object:
    """Reply through a child task."""
    return await context.call("ship", "ship", {"note": chat})


def _scheduler(url: str) -> Scheduler:
    scheduler = Scheduler(url)
    scheduler.add_handler("ship", ship)
    scheduler.add_handler("support", support)
    return scheduler


async def _send(scheduler: Scheduler, names: list[str]) -> None:
    turns = [await scheduler.chat(support, name).send("Hello", idempotency_key="first") for name in names]
    for turn in turns:
        await turn.result()


async def _fill(url: str, turns: int) -> None:
    async with _scheduler(url) as scheduler:
        await _send(scheduler, [f"old{number}" for number in range(_ROUNDS)])
        await _send(scheduler, [f"later{number}" for number in range(_REAL_TURNS)])
    copies = turns // (_ROUNDS + _REAL_TURNS) + 1
    numbers = f"WITH RECURSIVE copy (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM copy WHERE n < {copies - 1})"  # noqa: S608
    suffix = "n" if url.startswith("sqlite") else "n::text::bytea"
    changed = {table: ("id", f"id + n * {_ID_STEP}", columns) for table, columns in COPIED_COLUMNS.items()}
    # Each copy's records get collections of their own, because their keys have the ids of the real turns.
    changed["record"] = ("collection", f"collection || {suffix}", "key, expires_us, value")
    changed["idempotency"] = ("key, task", f"key || {suffix}, task + n * {_ID_STEP}", "tenant, digest, until_us")
    script = "".join(
        f"{numbers} INSERT INTO {table} ({names}, {columns}) SELECT {values}, {columns} FROM copy CROSS JOIN {table};"  # noqa: S608
        for table, (names, values, columns) in changed.items()
    )
    await run_script(url, f"{script} UPDATE shard SET tasks = tasks * {copies};")  # noqa: S608  # constants only


async def _deletion_ms(scheduler: Scheduler, number: int) -> float:
    begun = time.perf_counter()
    turns = await scheduler.chat(support, f"old{number}").delete()
    elapsed_ms = (time.perf_counter() - begun) * MS
    if turns != 1:
        message = f"a deletion reported {turns} turns"
        raise BenchmarkFailed(message)
    return elapsed_ms


async def _measure(urls: list[str]) -> None:
    for url, turns in zip(urls, _SIZES, strict=True):
        await _fill(url, turns)
    async with _scheduler(urls[0]) as small, _scheduler(urls[1]) as large:
        # They take turns, so that other load on the machine affects both alike.
        pairs = [(await _deletion_ms(small, number), await _deletion_ms(large, number)) for number in range(_ROUNDS)]
    small_ms, large_ms = map(median, zip(*pairs, strict=True))
    show_ratio("  ms beside many turns ÷ beside few", large_ms, small_ms, at_most(2))


def main() -> None:
    """Measure each database."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ledger", choices=LEDGERS, action="append", help="measure only this one (default: both)")
    for ledger in parser.parse_args().ledger or LEDGERS:
        print(f"beside {_SIZES[0]:,} and {_SIZES[1]:,} turns on {ledger}, the median of {_ROUNDS} deletions")
        with tempfile.TemporaryDirectory(prefix="deletion-") as folder, Servers() as servers:
            server = servers.postgres().url.partition("?")[0] if ledger == "postgres" else ""
            urls = [f"{server}?schema=of{size}" if server else f"sqlite:///{folder}/{size}.db" for size in _SIZES]
            run(_measure(urls), "uvloop")


if __name__ == "__main__":
    main()
