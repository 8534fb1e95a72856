"""Give ann and bob some work, erase ann, and die by ``kill -9`` after the N-th commit of the erasure: ``URL N``."""

import asyncio
import os
import signal
import sys
from itertools import count

from tests.integration.scheduler.erasure import shop
from wsaios.ledger.postgres.ledger import PostgresLedger
from wsaios.ledger.sqlite import SqliteLedger


def die_after(ledger_class, last, erasing):
    """Call this before the scheduler starts, because that keeps the ledger's bound methods."""
    numbers = count(1)

    def counting(method):
        def counted(*arguments, **options):
            answer = method(*arguments, **options)
            if erasing.is_set() and next(numbers) == last:
                os.kill(os.getpid(), signal.SIGKILL)
            return answer

        return counted

    prepare = ledger_class.prepare
    ledger_class.prepare = lambda ledger, commit: counting(prepare(ledger, commit))
    for name in ("erase", "erase_deleted"):
        setattr(ledger_class, name, counting(getattr(ledger_class, name)))


async def main(url, last):
    erasing = asyncio.Event()
    die_after(SqliteLedger if url.startswith("sqlite") else PostgresLedger, last, erasing)
    async with shop.build(url) as scheduler:
        await (await scheduler.submit("echo", {"text": "bobsword"}, tenant="bob")).result()
        await shop.open_wait(await scheduler.submit("order", {"text": "annsword"}, tenant="ann"))
        for add in (shop.add_batches, shop.add_runs, shop.add_triggers, shop.add_chat):
            await add(scheduler, "ann", "annsword")
        erasing.set()
        await scheduler.erase(tenant="ann")
        os._exit(0)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], int(sys.argv[2])))
