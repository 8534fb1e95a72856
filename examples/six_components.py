"""Use all six components. A goal runs `write` with a length that the optimizer chooses and a rule narrows.

It stops when a watcher of the state has seen five pages. This needs the extras `workflows` and `optimize`.
"""

import asyncio

from wsaios import Scheduler

PAGES = 5
LONGEST = 3
scheduler = Scheduler()
lengths: list[float] = []


async def write(length: float) -> None:
    """Stand in for writing a page."""
    lengths.append(length)
    scheduler.state.set("site.pages", len(lengths))


async def main() -> None:
    """Declare the goal, and pursue it."""
    scheduler.executor.register("write", write)
    scheduler.relations.add_entity("blog", "site")
    scheduler.relations.add_entity("shop", "site")
    scheduler.relations.add_link("blog", "shop", "links_to")
    scheduler.state.set("site.load", 0.9)
    scheduler.rules.add("short", when="state.site.load > 0.8", then={"narrow": {"length": {"high": LONGEST}}})
    done = asyncio.Event()
    scheduler.state.watch("site.pages", lambda _key, _old, new: new >= PAGES and done.set())
    strategy = {"actions": ["write"], "params": {"length": {"low": 0.0, "high": 10.0}}}
    scheduler.goals.add("Write pages", metric="site.pages", direction="up", cadence_s=0.01, strategies=[strategy])
    async with scheduler:
        await done.wait()
        print("linked from the blog:", scheduler.relations.closure("blog"))
    print("the optimizer kept to the rule:", max(lengths) <= LONGEST)


if __name__ == "__main__":
    asyncio.run(main())
