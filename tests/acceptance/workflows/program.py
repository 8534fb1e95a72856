"""A scheduler that begins one run, or goes on with it, and journals what its handlers do.

``python -m tests.acceptance.workflows.program URL JOURNAL [hold]``; the run has a key, so that there is one only. It is
sent its event at once, long before a step waits for that, and never again once that was acknowledged: then there is a
file JOURNAL.sent. With `hold` its first step never ends.
"""

import asyncio
import os
import sys
from contextlib import suppress
from pathlib import Path

from wsaios import Scheduler, Settings, Workflow, errors

ITEMS = 40


def flow() -> Workflow:
    made = Workflow("fan", output="${[steps.sum.result, steps.asked.result]}")
    made.step("first", handler="work", args={"name": "first", "value": 1})
    made.step(
        "each",
        handler="work",
        foreach=str(list(range(ITEMS))),
        args={"name": "${'each ' + string(item)}", "value": "${item + steps.first.result}"},
        depends_on="first",
        max_parallel=6,
    )
    for number in range(6):
        before = "first" if not number else f"chain{number - 1}"
        value = "${steps." + before + ".result + 1}"
        made.step(f"chain{number}", handler="work", args={"name": f"chain{number}", "value": value}, depends_on=before)
    made.step("skipped", handler="work", when="steps.first.result > 1", depends_on="first")
    made.step("asked", wait_for={"event": "go"}, depends_on=["skipped", "chain5"])
    made.step(
        "sum",
        handler="total",
        args={"values": "${steps.each.result}", "more": "${steps.chain5.result}"},
        depends_on=["each", "chain5"],
    )
    return made


async def main(url: str, journal: str, hold: str = "") -> None:
    file = os.open(journal, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    sent = Path(f"{journal}.sent")

    async def work(name: str = "", value: int = 0) -> int:
        os.write(file, f"{name}\n".encode())
        await asyncio.sleep(60 if hold else 0.004)
        return value

    async def total(values: list[int], more: int) -> int:
        os.write(file, b"sum\n")
        return sum(values) + more

    async with Scheduler(url, settings=Settings(lease_s=1.0)) as scheduler:
        scheduler.add_handler("work", work)
        scheduler.add_handler("total", total)
        run = await scheduler.run_workflow(flow(), idempotency_key="once")
        os.write(1, f"{run.id}\n".encode())
        if not sent.exists():
            # The last owner may have died after consuming it but before acknowledging it.
            with suppress(errors.NotPossible):
                await run.signal("go", "gone")
            sent.touch()
        os.write(1, f"{await run.result(60)}\n".encode())


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
