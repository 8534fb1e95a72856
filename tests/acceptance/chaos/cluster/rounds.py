"""Run one round for each fault, in the hub's namespace. `python -m tests.acceptance.chaos.cluster` starts this."""

import asyncio
import signal
import sys
import time
from contextlib import suppress
from itertools import count
from pathlib import Path

from tests.acceptance.chaos.cluster.faults import FAULTS
from tests.acceptance.chaos.cluster.hosts import DISCOVERY, LEDGER, TIMEOUT_S, Hosts, Violation
from tests.acceptance.chaos.cluster.jobs import HANDLER
from tests.acceptance.chaos.cluster.network import WORKERS, Network
from tests.acceptance.chaos.cluster.verdict import Evidence, violations
from tests.acceptance.chaos.ledgers import Place
from tests.acceptance.crash.lines import read
from wsaios import AsyncClient
from wsaios.kernel.errors import WsaiosError

HELD = 100
_SHORT_PER_S = 10
_MAX_UNFINISHED = 200


class Load:
    """One round's tasks: `HELD` long ones that span the fault, and a stream of short ones. None is submitted twice."""

    def __init__(self, hosts, client, group, results):
        self._hosts, self._client, self._group, self._results = hosts, client, group, results
        self._first = len(results)
        self._numbers = count(self._first)
        self._unfinished = set()
        self.held = {next(self._numbers) for _ in range(HELD)}
        self.tasks = {}

    async def start(self):
        """Return once all long calls are running."""
        for n in sorted(self.held):
            self._submit(n, gate=self._gate(n // len(WORKERS) % 2))
        await self._hosts.until("the long calls to start", lambda: self.held <= {call["n"] for call in self.calls()})
        self._stream = self._group.create_task(self._submit_short())

    def calls(self):
        """Return this round's handler calls so far."""
        return [call for call in read(self._hosts.folder / "calls") if call["n"] >= self._first]

    def finish_half(self):
        """Let half of the long calls return."""
        (self._hosts.folder / self._gate(0)).touch()

    def finish_all(self):
        """Let all long calls return."""
        self.finish_half()
        (self._hosts.folder / self._gate(1)).touch()

    async def submit_deadly(self):
        """Submit a task that kills each worker that runs it."""
        return await self._client.submit(HANDLER, {"n": -1 - self._first, "deadly": True})

    async def submit_rows(self, rows, **options):
        """Submit a batch, whose rows are checked like the other tasks, and return a future for its end."""
        batch = await self._client.submit_many(HANDLER, [{"n": next(self._numbers)} for _ in range(rows)], **options)

        async def follow():
            async for task in self._client.as_completed(batch):
                result = await task.result()
                self.tasks[result["n"]] = task
                self._results[result["n"]] = result

        return self._follow(follow())

    async def failing_hosts(self):
        """Return the hosts whose workers the scheduler reports as failing."""
        return [worker.labels["host"] for worker in (await self._client.workers()).items if worker.failing]

    async def moved_from(self, host):
        """Wait until a worker's long calls have started on other workers."""
        if not any(call["host"] == host and call["n"] in self.held for call in self.calls()):
            raise Violation(f"{host} was given no work")
        await self._hosts.until(
            f"the calls of {host} to move",
            lambda: self.held <= {call["n"] for call in self.calls() if call["host"] != host},
        )

    async def probe(self):
        """Submit a task and wait for its result."""
        await self._hosts.until("a new task to finish", self._submit(next(self._numbers)).done)

    async def finish(self):
        """Let the other long calls return, and wait for all results."""
        self._stream.cancel()
        self.finish_all()
        await self._hosts.until("all results", lambda: not self._unfinished)

    def _gate(self, half):
        return f"gate-{self._first}-{half}"

    async def _submit_short(self):
        while True:
            if len(self._unfinished) < _MAX_UNFINISHED:
                self._submit(next(self._numbers))
            await asyncio.sleep(1 / _SHORT_PER_S)

    def _submit(self, n, **arguments):
        async def follow():
            self.tasks[n] = await self._client.submit(HANDLER, {"n": n, **arguments})
            self._results[n] = await self.tasks[n].result()

        return self._follow(follow())

    def _follow(self, coroutine):
        following = self._group.create_task(coroutine)
        self._unfinished.add(following)
        following.add_done_callback(self._unfinished.discard)
        return following


async def _restore(hosts, client):
    async def joined():
        return len((await client.workers()).items) == len(WORKERS)

    await hosts.start()
    await hosts.until("all workers to join", joined)


async def _round(name, hosts, client, results):
    """Inject one fault under load. Return its figures as text, and the violations."""
    async with asyncio.TaskGroup() as group:
        load = Load(hosts, client, group, results)
        await load.start()
        began_s = time.monotonic()
        async with FAULTS[name](hosts, load) as lost_hosts:
            await load.probe()
            recovered_s = time.monotonic() - began_s
        # A leader or worker that returns must meet calls that are still running.
        await _restore(hosts, client)
        await load.finish()
    histories = {n: [step.to_state for step in await task.history()] for n, task in load.tasks.items()}
    ledger, calls = Place("postgres", LEDGER, LEDGER), load.calls()
    found = violations(Evidence(results, await asyncio.to_thread(ledger.ends), histories, calls, load.held, lost_hosts))
    found += await asyncio.to_thread(ledger.contradictions)
    if left := await asyncio.to_thread(ledger.left):
        found.append(f"{left} tasks have not ended")
    runs = sum(call["n"] in load.held for call in calls)
    return (
        f"{len(load.tasks)} acknowledged, {HELD} in flight ran {runs} times, recovered in {recovered_s:4.1f} s",
        found,
    )


async def run(hosts, names):
    """Print one line for each fault, and return whether all passed. The first that fails ends the run."""
    results = {}
    async with AsyncClient(DISCOVERY, api_key=hosts.key, retry_s=TIMEOUT_S) as client:
        for name in names:
            figures, found = "", []
            try:
                await _restore(hosts, client)
                figures, found = await _round(name, hosts, client, results)
            except* (Violation, WsaiosError) as errors:
                found = sorted({f"{type(error).__name__}: {error}" for error in errors.exceptions})
            print(
                f"{name:<21} {'FAILED' if found else 'ok':<6} {'; '.join(filter(None, [figures, *found]))}", flush=True
            )
            if found:
                return False
    return True


def main(prefix, folder, adopt_s, *names):
    """Return the exit status."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    hosts = Hosts(Network(prefix), Path(folder), adopt_s)
    try:
        with suppress(KeyboardInterrupt):
            return 0 if asyncio.run(run(hosts, names)) else 1
        return 130
    finally:
        hosts.stop()


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
