"""The faults. Each is a context manager whose block runs while the fault lasts, and programs restart afterwards.

It yields the hosts whose calls may run again. Before that it calls `finish_half`, so that outcomes arise at the worst
time, and waits until the cluster should be able to work.
"""

import asyncio
import signal
import time
from contextlib import asynccontextmanager, suppress

import redis.asyncio as redis

from tests.acceptance.chaos.cluster.hosts import SILENCE_S, TIMEOUT_S, Violation
from tests.acceptance.chaos.cluster.network import ETCD, WORKERS, address
from wsaios.engines.remote.capacity import ISOLATING_DEATHS

FAULTS = {}
_ROWS = 200


def _fault(function):
    FAULTS[function.__name__] = asynccontextmanager(function)


async def _takeover(hosts, old):
    async def replaced():
        return await hosts.leader() not in (old, None)

    await hosts.until("the standby to take over", replaced)


@_fault
async def kill_worker(hosts, load):
    hosts.kill(WORKERS[0])
    load.finish_half()
    await load.moved_from(WORKERS[0])
    yield {WORKERS[0]}


@_fault
async def break_worker(hosts, load):
    marker = hosts.folder / f"broken-{WORKERS[2]}"
    marker.touch()
    rows = await load.submit_rows(_ROWS)
    await hosts.until("the rows to finish beside a broken worker", rows.done)
    if (failing := await load.failing_hosts()) != [WORKERS[2]]:
        raise Violation(f"the workers that are reported as failing are {failing}")
    load.finish_half()
    yield set()
    marker.unlink()


@_fault
async def late_worker(hosts, load):
    hosts.kill(WORKERS[0])
    load.finish_half()
    await load.moved_from(WORKERS[0])
    # These rows wait until the round restarts their worker, and other tasks must run meanwhile.
    await load.submit_rows(_ROWS, resources={f"host={WORKERS[0]}": 1})
    yield {WORKERS[0]}


@_fault
async def worker_killing_task(hosts, load):
    task, died, until_s = await load.submit_deadly(), [], time.monotonic() + 2 * TIMEOUT_S
    load.finish_half()
    while (status := await task.status()).state in {"ready", "running"}:
        died += hosts.restart_exited(WORKERS)
        if len(died) >= ISOLATING_DEATHS:
            # An isolated task waits for a worker's other calls to end.
            load.finish_all()
        if time.monotonic() > until_s:
            raise Violation(f"a task has killed {len(died)} workers, and has not ended")
        await asyncio.sleep(0.2)
    if status.failure is None or status.failure.kind != "Poison":
        raise Violation(f"a task that kills its workers is {status.state}: {status.failure}")
    yield set(died)


@_fault
async def kill_leader(hosts, load):
    hosts.kill(leader := await hosts.leader())
    load.finish_half()
    await _takeover(hosts, leader)
    yield set()


@_fault
async def kill_etcd_member(hosts, load):
    # Schedulers and clients try the first member first.
    hosts.kill(ETCD[0])
    load.finish_half()
    yield set()


@_fault
async def restart_broker_empty(hosts, load):
    hosts.kill("redis")
    load.finish_half()
    await asyncio.sleep(1)
    await hosts.start()
    yield set()


@_fault
async def reboot_broker_host(hosts, load):
    hosts.network.cut("redis")
    load.finish_half()
    await asyncio.sleep(1)
    hosts.reboot("redis")
    await hosts.start()
    yield set()


@_fault
async def fail_over_broker(hosts, load):
    host = address("redis")

    async def replicates():
        with suppress(redis.ConnectionError):
            return (await new.info("replication"))["master_link_status"] == "up"

    async with redis.Redis(host=host) as old, redis.Redis(host=host, port=6380) as new:
        await old.config_set("repl-diskless-sync-delay", 0)
        with hosts.replacing_redis("--port", 6380, "--replicaof", host, 6379, "--dbfilename", "replica.rdb"):
            await hosts.until("the replica to catch up", replicates)
            await new.replicaof("NO", "ONE")
            # As with a managed Redis, the address leads to the new primary, and open connections stay with the old.
            await old.config_set("port", 6381)
            await new.config_set("port", 6379)
            await old.replicaof(host, 6379)
            load.finish_half()
            yield set()
    # A server that is restarted later must find no data.
    (hosts.folder / "dump.rdb").unlink(missing_ok=True)


@_fault
async def fill_broker(hosts, load):
    async with redis.Redis(host=address("redis")) as client:
        await client.config_set("maxmemory", 1)
        load.finish_half()
        await asyncio.sleep(SILENCE_S + 2)
        await client.config_set("maxmemory", 0)
    yield set()


@_fault
async def partition_broker(hosts, load):
    hosts.network.cut("redis")
    load.finish_half()
    await asyncio.sleep(SILENCE_S + 2)
    hosts.network.heal("redis")
    yield set()


@_fault
async def partition_leader(hosts, load):
    hosts.network.cut(leader := await hosts.leader())
    load.finish_half()
    await _takeover(hosts, leader)
    yield set()
    hosts.network.heal(leader)


@_fault
async def partition_worker(hosts, load):
    hosts.network.cut(WORKERS[1])
    load.finish_half()
    await load.moved_from(WORKERS[1])
    yield {WORKERS[1]}
    hosts.network.heal(WORKERS[1])


@_fault
async def pause_leader(hosts, load):
    hosts.signal(leader := await hosts.leader(), signal.SIGSTOP)
    load.finish_half()
    await _takeover(hosts, leader)
    yield set()
    hosts.signal(leader, signal.SIGCONT)


@_fault
async def lose_etcd_quorum(hosts, load):
    hosts.kill(*ETCD[:2])
    load.finish_half()
    await load.probe()
    # Even a change of leader must work without etcd.
    hosts.kill(leader := await hosts.leader())
    await _takeover(hosts, leader)
    yield set()
