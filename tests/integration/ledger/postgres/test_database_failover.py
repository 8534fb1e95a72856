"""The database fails over, and its address leads to a read-only replica for a while."""

import asyncio
from contextlib import AsyncExitStack, closing

import asyncpg
import pytest

from tests.conformance.ledger.ledger_owner import LedgerOwner, shard
from tests.integration.sdk.embedded.conftest import Gate
from tests.polling import eventually
from tests.servers.fault_proxy import FaultProxy
from tests.servers.postgres import served
from wsaios import AsyncClient, Scheduler, Settings
from wsaios.kernel.errors import LedgerBroken, LedgerUnavailable
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.ledger.postgres.driver import watchdog
from wsaios.ledger.postgres.driver.errors import translated
from wsaios.ledger.postgres.ledger import PostgresLedger
from wsaios.sdk.embedded.scheduler import view_of
from wsaios.transport.postgres.worker_messages import TableSchedulerTransport, TableWorkerTransport

LIMIT_S = 100
LONG_LEASE = Settings(lease_s=LIMIT_S)


class Cluster:
    """Two servers, and an address whose new connections go to `target`. Open connections stay where they are."""

    def __init__(self, old, new):
        self.old = old
        self.new = new
        self.target = old
        self.proxy = FaultProxy(lambda: self.target.port)

    def url(self, *ports):
        hosts = ",".join(f"127.0.0.1:{port}" for port in ports or [self.proxy.port])
        return f"postgresql://wsaios@{hosts}/postgres"

    def fail_over(self):
        """Make `new` the primary and `old` a replica, without moving the address."""
        self.old.stop()
        self.new.copy_from(self.old)
        self.new.start()
        self.old.demote()


@pytest.fixture
def cluster():
    with served(durable=False) as old, served(durable=False) as new:
        cluster = Cluster(old, new)
        cluster.proxy.start()
        yield cluster
        cluster.proxy.stop()


async def double(number):
    return 2 * number


def doubling(url, **options):
    scheduler = Scheduler(url, **options)
    scheduler.add_handler("double", double)
    return scheduler


async def doubled(operations, number):
    task = await operations.submit("double", {"number": number})
    result = await task.result(timeout_s=LIMIT_S)
    assert (await task.status()).state == "succeeded"
    return result


def is_refused(scheduler):
    return "read-only" in scheduler._wiring.loop.ledger_problem()  # noqa: SLF001  # only /readyz shows it


@pytest.mark.slow
async def test_a_leader_a_standby_and_a_client_wait_until_the_address_leads_to_the_primary(cluster):
    gate = Gate()
    leader = doubling(cluster.url(), settings=LONG_LEASE)
    leader.add_handler("gate", gate)
    standby = doubling(cluster.url(), settings=LONG_LEASE)
    async with leader, standby, AsyncClient(cluster.url(), retry_s=LIMIT_S) as client:
        running = await client.submit("gate", {"name": "once"}, delivery="at_most_once")
        await gate.seen(1)
        assert await doubled(leader, 1) == 2

        await asyncio.to_thread(cluster.fail_over)
        gate.open()
        await eventually(lambda: is_refused(leader))
        with pytest.raises(LedgerUnavailable, match="read-only"):
            await asyncio.to_thread(leader._wiring.ledger.reads().latest_us)  # noqa: SLF001  # its operations wait
        waiting = asyncio.gather(doubled(leader, 2), doubled(client, 3), running.result(timeout_s=LIMIT_S))
        cluster.target = cluster.new

        assert (await waiting)[:2] == [4, 6]
        assert await doubled(standby, 4) == 8
        assert (leader.on_standby, standby.on_standby, gate.came) == (False, True, ["once"])
        await leader.stop()
        await eventually(lambda: not standby.on_standby)
        assert await doubled(client, 5) == 10


@pytest.mark.slow
async def test_workers_reach_the_leader_again(cluster):
    async with doubling(cluster.url()):
        pass
    received = []
    warnings = []
    leader = TableSchedulerTransport(cluster.url(), lambda *_, **fields: warnings.append(fields["reason"]))
    worker = TableWorkerTransport(cluster.url(), lambda *_, **__: None)

    def arrives(message):
        worker.send(message)
        return message in received

    async with AsyncExitStack() as stack:
        stack.push_async_callback(leader.close)
        stack.push_async_callback(worker.close)
        await asyncio.to_thread(cluster.fail_over)
        await leader.open(received.append)
        await worker.open("one", received.append)
        assert not arrives(b"early")
        assert "read-only" in (await eventually(lambda: warnings))[0]
        cluster.target = cluster.new
        await eventually(lambda: arrives(b"late"))


@pytest.mark.slow
async def test_a_replica_can_be_read_and_stood_by_on_but_not_led(cluster):
    free_url = cluster.url() + "?schema=free"
    async with doubling(free_url) as scheduler:
        await doubled(scheduler, 1)
    async with doubling(cluster.url()) as scheduler:
        scheduler.state.set("colour", "red")
    with closing(PostgresLedger(cluster.url(), lease_s=LIMIT_S)) as owner:
        await asyncio.to_thread(owner.open, 1, "leader")
        await asyncio.to_thread(cluster.fail_over)

        for url in (free_url, cluster.url() + "?schema=missing"):
            with pytest.raises(LedgerBroken, match="read-only; connect to the primary"):
                await doubling(url).start()
        with closing(PostgresLedger(free_url)) as reader:
            assert reader.check() == []
            assert len(reader.reads().task_list([], 0, 10)) == 1

        # The replica replays the leader's renewals, so there the lease does not expire.
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("wsaios.ledger.postgres.leadership._left_s", lambda _: 0.0)
            async with doubling(cluster.url()) as standby:
                assert standby.on_standby
                assert standby.state.get("colour") == "red"
                await eventually(lambda: not view_of(standby).reaches_ledger())


@pytest.mark.slow
async def test_of_several_hosts_the_primary_is_chosen(cluster, monkeypatch):
    url = cluster.url(cluster.old.port, cluster.new.port)
    cluster.new.stop()
    async with doubling(url, settings=LONG_LEASE) as leader, AsyncClient(url, retry_s=LIMIT_S) as client:
        assert await doubled(client, 1) == 2
        await asyncio.to_thread(cluster.fail_over)
        assert await doubled(client, 2) == 4
        assert await doubled(leader, 3) == 6

    # The watchdog must ask the primary about a slow statement: the replica does not know its session.
    monkeypatch.setattr(watchdog, "SILENT_S", 0.2)
    connection = SharedConnection(url)
    await connection.ask(lambda session: session.script("SELECT pg_sleep(1)"))
    await connection.close()

    with pytest.raises(LedgerBroken, match="read-only"):
        await doubling(url + "?schema=other&target_session_attrs=standby").start()

    replica = await asyncpg.connect(cluster.url(cluster.old.port))
    with pytest.raises(LedgerUnavailable, match="read-only"), translated("it"):
        await replica.execute("BEGIN READ WRITE")
    await replica.close()


@pytest.mark.slow
def test_an_owner_reads_from_the_server_to_which_it_has_reconnected(cluster):
    with closing(PostgresLedger(cluster.url())) as ledger:
        owner = LedgerOwner(ledger, ledger.open(1, "leader"))
        cluster.old.stop()
        cluster.new.copy_from(cluster.old)
        cluster.new.start()
        cluster.old.start()
        before_us = ledger.reads().latest_us()
        with pytest.raises(LedgerUnavailable):
            owner.write(shards=[shard(1)])
        cluster.target = cluster.new
        ledger.reopen(before_us + 5)
        assert ledger.reads().latest_us() == before_us + 5


async def test_a_connection_that_has_become_read_only_is_replaced(postgres):
    url = postgres.fresh()
    async with doubling(url), AsyncClient(url) as client:
        assert await doubled(client, 1) == 2
        link = client._transport._link  # noqa: SLF001  # only the session itself can change this setting
        await link.ask(lambda session: session.script("SET default_transaction_read_only = on"))
        assert await doubled(client, 2) == 4


async def test_a_client_that_asks_to_be_read_only_keeps_its_connection(postgres):
    url = postgres.fresh()
    async with doubling(url):
        connection = SharedConnection(url + "&options=-c%20default_transaction_read_only%3Don")
        with pytest.raises(LedgerUnavailable, match="read-only"):
            await connection.change("withdraw", question=1)
        assert not connection.doubtful
        await connection.close()
