"""Ten modules, one scheduler: run ten stages of 300 ms as a chain of calls, and as one workflow.

python examples/ten_modules.py [--requests 3] [--stage-ms 300]
"""

import argparse
import asyncio
import tempfile
import time
from statistics import median

from wsaios import Scheduler, Workflow

# Each module, after the modules whose results it needs.
MODULES = {
    "intent": [],
    "entities": [],
    "search": [],
    "profile": [],
    "safety": [],
    "rerank": ["search", "intent"],
    "facts": ["entities"],
    "tone": ["profile", "intent"],
    "answer": ["rerank", "facts", "tone", "safety"],
    "suggestions": ["rerank", "profile"],
}


async def module(name: str, inputs: list[str], seconds: float) -> str:
    """Stand in for a call to a model or a service."""
    await asyncio.sleep(seconds)
    return f"{name}({', '.join(inputs)})"


def depth(name: str) -> int:
    """Count the stages on the longest path that ends with this module."""
    return 1 + max(map(depth, MODULES[name]), default=0)


async def as_chain(scheduler: Scheduler, stage_s: float) -> str:
    """Call each module when the previous one has returned."""
    results: dict[str, str] = {}
    for name, needs in MODULES.items():
        arguments = {"name": name, "inputs": [results[each] for each in needs], "seconds": stage_s}
        results[name] = await scheduler.result(await scheduler.submit("module", arguments))
    return results["answer"]


async def as_workflow(scheduler: Scheduler, stage_s: float) -> str:
    """Declare the dependencies, so that each module starts as soon as its inputs exist."""
    flow = Workflow("ten-modules", output="${steps.answer.result}")
    for name, needs in MODULES.items():
        inputs = [f"${{steps.{each}.result}}" for each in needs]
        flow.step(name, handler="module", args={"name": name, "inputs": inputs, "seconds": stage_s}, depends_on=needs)
    run = await scheduler.run_workflow(flow)
    return await run.result()


async def main(requests: int, stage_s: float) -> None:
    """Send requests one at a time in both ways, and print the figures beside those that the design reports."""
    ways = (("chain", as_chain, len(MODULES)), ("workflow", as_workflow, max(map(depth, MODULES))))
    row = "{:<18}{:>9}{:>15}{:>14}{:>10}".format
    print(row("", "latency", "critical path", "requests/min", "overhead"))
    answers = set()
    with tempfile.TemporaryDirectory() as folder:
        async with Scheduler(f"sqlite:///{folder}/ledger.db") as scheduler:
            scheduler.add_handler("module", module)
            for label, request, stages in ways:
                await request(scheduler, 0)  # the first request also imports libraries
                times_s = []
                for _ in range(requests):
                    begun = time.perf_counter()
                    answers.add(await request(scheduler, stage_s))
                    times_s.append(time.perf_counter() - begun)
                latency_s, path_s, rate = median(times_s), stages * stage_s, 60 * requests / sum(times_s)
                print(
                    row(label, f"{latency_s:.3f} s", f"{path_s:.3f} s", f"{rate:.0f}", f"{1 - path_s / latency_s:.1%}")
                )
    print(row("design: chain", "3.2 s", "-", "30", "38%"))
    print(row("design: scheduler", "1.1 s", "-", "85", "12%"))
    print("\nOurs have one caller, and overhead is the share of the latency beyond the critical path.")
    print("The design's figures are quoted, not measured here; its rates need more than one caller.")
    print("\nanswer:", *answers)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--requests", type=int, default=3, help="requests to send in each way")
    parser.add_argument("--stage-ms", type=float, default=300, help="how long each module takes")
    given = parser.parse_args()
    if given.requests < 1:
        parser.error("--requests must be at least 1")
    asyncio.run(main(given.requests, given.stage_ms / 1000))
