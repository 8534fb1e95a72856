"""One key in etcd configures every scheduler and worker."""

# ruff: noqa: SLF001  # no public call shows which settings a node has

import json
from contextlib import AsyncExitStack
from functools import partial

import pytest

import wsaios
from tests.integration.sdk.reload.helpers import (
    LEDGER,
    answer,
    becomes,
    command,
    limit,
    limits,
    model,
    sources_of_versions,
    write,
)
from tests.polling import eventually
from tests.servers.etcd import served_etcd
from tests.servers.redis import served_redis
from tests.servers.wsaios_worker import WorkerProcess
from wsaios.bootstrap.log import StderrLog
from wsaios.config.sections.cluster import ClusterConfig
from wsaios.sdk.reload.sources import ConfigKey
from wsaios.transport.cluster.etcd import Etcd, _base64

KEY = "/wsaios/default/config"


@pytest.mark.slow
async def test_every_node_follows_the_key_and_keeps_its_configuration_if_the_key_is_invalid(tmp_path):
    with served_etcd(tmp_path, 1) as cluster, served_redis(tmp_path) as redis:
        fixed = (
            f'[cluster]\netcd = {json.dumps(cluster.urls)}\n[lanes.far]\nengine = "celery"\nbroker = "{redis.url}"\n'
        )
        fixed += 'handlers = ["model/chat"]\nheartbeat_s = 0.2\nmissed_heartbeats = 1000\nadopt_s = 0.1\n'
        write(fixed + limit(1) + model("a") + 'options.token = "hunter2"\n')
        write(limit(2) + model("b") + 'options.token = "hunter2"\n', "next.toml")
        leader, standby = (wsaios.Scheduler(LEDGER, grace_s=0, standby=True) for _ in range(2))
        await leader.watch_config()
        await standby.watch_config()
        with WorkerProcess(tmp_path) as worker:
            async with AsyncExitStack() as stack, leader, standby:
                etcd = Etcd(cluster.urls, 30)
                stack.push_async_callback(etcd.close)
                assert await answer(leader) == "a"
                assert "v2 is in force" in (await command("config", "apply", "next.toml")).stdout
                await becomes(partial(answer, leader), "b")
                assert b"hunter2" not in (await etcd.values(KEY))[0][0]

                await etcd.put(KEY, (limit(3) + model("c")).encode(), 0)
                await becomes(partial(answer, leader), "c")
                await becomes(partial(limits, leader), {"key:db": 3})
                await eventually(lambda: standby._registry.models.config.models["chat"].options == {"tag": "c"})
                await etcd.put(KEY, (limit(-1) + model("d")).encode(), 0)
                await eventually(lambda: f'{KEY}, limits."key:db".running' in worker.output.replace("\\", ""))
                await leader.stop()
                await eventually(lambda: not standby.on_standby)
                assert (await limits(standby), await answer(standby)) == ({"key:db": 3}, "c")

                write(fixed + limit(1) + model("e") + 'options.token = "hunter2"\n')
                await eventually(lambda: "only its secrets are used" in worker.output)
                assert await answer(standby) == "c"
                await etcd._call("kv/deleterange", {"key": _base64(KEY.encode())}, object)
                await becomes(partial(answer, standby), "e")
                await becomes(sources_of_versions, ["file", "etcd", "etcd", "file"])
                assert await limits(standby) == {"key:db": 1}


@pytest.mark.slow
async def test_the_exact_key_wins_over_an_older_one_that_starts_like_it(tmp_path, capfd):
    with served_etcd(tmp_path, 1) as cluster:
        key = ConfigKey(ClusterConfig(etcd=tuple(cluster.urls)), tmp_path, StderrLog())
        key._etcd = etcd = Etcd(cluster.urls, 30)
        for name, running in ((f"{KEY}.bak", 1), (f"{KEY}.bak", 2), (KEY, 3)):
            await etcd.put(name, limit(running).encode(), 0)
            await key.read()
            assert key.change.document["limits"]["key:db"]["running"] == running
        await key.close()
    assert capfd.readouterr().err.count(f"{KEY}.bak") == 1
