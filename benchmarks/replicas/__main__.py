"""Compare WSAIOS with vllm-router in front of four simulated model servers.

Usage: ``python -m benchmarks.replicas --vllm-python PYTHON``, where PYTHON has the package vllm-router. It moves itself
into a network namespace with only loopback, for which it needs ``unshare`` and ``ip``.

The figures show the routers' decisions, and leave out the time that they take for them. WSAIOS has
``balance = "prefix"``, each server's slots and a quarter of them reserved, and vllm-router its policy ``cache_aware``.
A router's own timers follow the real clock, so a seed does not repeat exactly.
"""

import argparse
import asyncio
import os
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from functools import partial
from itertools import islice
from random import Random
from statistics import mean, median
from typing import Final, NamedTuple

import msgspec

from benchmarks.harness.processes import BenchmarkFailed
from benchmarks.harness.targets import Target, at_least, at_most
from benchmarks.replicas.clock import Clock
from benchmarks.replicas.routers import CHAT, Router, vllm_router, wsaios
from benchmarks.replicas.server import SimulatedServer
from benchmarks.replicas.workload import AGENTS, BATCH, CHATS, SCENES, Scene, Tenant

StartRouter = Callable[[Sequence[str]], AbstractAsyncContextManager[Router]]
_ARRIVAL_S: Final = 25
_TARGETS: Final = {
    ("day", "turns"): at_least(0.97),
    ("slow", "turns"): at_least(1.05),
    ("batch", "turns"): at_least(0.95),
    ("batch", "rows"): at_least(1.1),
    ("greedy", "wait_s"): at_most(0.1),
}
"""For a figure of WSAIOS in a scene, divided by vllm-router's."""
_WARM_UP_S: Final = 60
_MEASURED_S: Final = 120
_ROWS: Final = 800
_ISOLATED: Final = "WSAIOS_BENCH_ISOLATED"
_OURS: Final = "WSAIOS"
_RIVAL: Final = "vllm-router"


class Figures(NamedTuple):
    """The agents' turns, the batch's rows, the chats' median time to the first token, and the people's cache hits."""

    turns: float
    rows: float
    wait_s: float
    cached_percent: float


class _Callers:
    """Sends the tenants' requests. `waits_s` gets a future for each chat of the measured period."""

    def __init__(self, router: Router, clock: Clock) -> None:
        self.waits_s: list[asyncio.Future[float]] = []
        self._router = router
        self._clock = clock
        self._measured_from_s = clock.now_s() + _WARM_UP_S

    def is_measured(self, moment_s: float) -> bool:
        return 0 <= moment_s - self._measured_from_s < _MEASURED_S

    async def call_forever(self, tenant: Tenant, headers: dict[str, str], rng: Random) -> None:
        headers = headers | {"Content-Type": "application/json"}
        await self._clock.sleep(0 if tenant is BATCH else rng.uniform(0, _ARRIVAL_S))
        for body in tenant.requests(rng):
            sent_s = self._clock.now_s()
            wait_s = asyncio.Future[float]()
            if tenant is CHATS and self.is_measured(sent_s):
                self.waits_s.append(wait_s)
            data = msgspec.json.encode(body | {"stream": True})
            async with self._router.http.post(CHAT, data=data, headers=headers) as response:
                async for line in response.content:
                    if b"Done." in line:
                        wait_s.set_result(self._clock.now_s() - sent_s)
            if not wait_s.done():
                raise BenchmarkFailed(f"a request of {tenant.name} got no answer")
            await self._clock.sleep(rng.uniform(*tenant.pause_s))


async def _measure(scene: Scene, start_router: StartRouter, seed: int) -> Figures:
    clock = Clock()
    servers = [SimulatedServer(clock, speed) for speed in scene.speeds]
    async with AsyncExitStack() as stack:
        urls = [await stack.enter_async_context(server.serving()) for server in servers]
        router = await stack.enter_async_context(start_router(urls))
        tenants = [*scene.tenants]
        headers = {tenant: await router.sign_in(tenant.name) for tenant in (*tenants, BATCH)}
        if scene.has_batch and await router.submit(islice(BATCH.requests(Random(seed)), _ROWS), headers[BATCH]):
            await servers[0].has_requests.wait()
        elif scene.has_batch:
            tenants.append(BATCH)
        callers = _Callers(router, clock)
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(callers.call_forever(tenant, headers[tenant], Random(f"{tenant.name}/{at}/{seed}")))
                for tenant in tenants
                for at in range(tenant.callers)
            ]
            tasks.append(group.create_task(clock.run(router.pid)))
            await clock.sleep(_WARM_UP_S + _MEASURED_S)
            waits_s = await asyncio.gather(*callers.waits_s)
            for task in tasks:
                task.cancel()
    calls = [call for server in servers for call in server.finished if callers.is_measured(call.ended_s)]
    turns = [call for call in calls if call.tenant in {CHATS.name, AGENTS.name}]
    return Figures(
        turns=sum(call.tenant == AGENTS.name for call in calls),
        rows=sum(call.tenant == BATCH.name for call in calls),
        wait_s=median(waits_s),
        cached_percent=100 * sum(call.cached_tokens for call in turns) / sum(call.prompt_tokens for call in turns),
    )


def _compare(scene: str, routers: dict[str, StartRouter], seeds: int) -> None:
    """Print each router's mean and single figures. The routers take turns, so that a busy machine affects all."""
    runs: dict[str, list[Figures]] = {name: [] for name in routers}
    for seed in range(1, seeds + 1):
        for name, start_router in routers.items():
            runs[name].append(asyncio.run(_measure(SCENES[scene], start_router, seed)))
    columns = {name: list(zip(*figures, strict=True)) for name, figures in runs.items()}
    for name in routers:
        _print_row(scene, name, *map(_summary, columns[name]))
    if _RIVAL in routers:
        figures = zip(Figures._fields, columns[_OURS], columns[_RIVAL], strict=True)
        ratios = [_ratio(ours, theirs, _TARGETS.get((scene, figure))) for figure, ours, theirs in figures]
        _print_row(scene, "ratio", *ratios)


def _ratio(ours: Sequence[float], theirs: Sequence[float], target: Target | None) -> str:
    if not any(theirs):
        return ""
    ratio = mean(ours) / mean(theirs)
    return f"{ratio:.2f}" if target is None else f"{ratio:.2f}; {target.verdict(ratio)}"


def _summary(values: Sequence[float]) -> str:
    return f"{mean(values):.3g} ({min(values):.3g} to {max(values):.3g})" if any(values) else ""


def _print_row(*cells: str) -> None:
    print("|", " | ".join(cells), "|", flush=True)


def _isolate() -> None:
    """Start this program again in a new network namespace, unless that has been done."""
    if not os.environ.get(_ISOLATED):
        unshare = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
        command = [*unshare, "sh", "-c", 'ip link set lo up && exec "$@"', "sh", sys.executable, *sys.orig_argv[1:]]
        os.execvpe(command[0], command, os.environ | {_ISOLATED: "1"})  # noqa: S606  # our own command


def main() -> None:
    """Print a table of the scenes and routers."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--vllm-python", type=os.path.abspath, help="without it, only WSAIOS runs")
    parser.add_argument("--scenes", nargs="+", choices=SCENES, default=list(SCENES))
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--balance", choices=["prefix", "least_connections"], default="prefix")
    options = parser.parse_args()
    _isolate()
    routers: dict[str, StartRouter] = {_OURS: partial(wsaios, options.balance)}
    if options.vllm_python:
        routers[_RIVAL] = partial(vllm_router, options.vllm_python)
    print("| scene | router | agents' turns | rows | chats' median wait, s | cached, % |\n|---|---|---|---|---|---|")
    for scene in options.scenes:
        _compare(scene, routers, options.seeds)


if __name__ == "__main__":
    main()
