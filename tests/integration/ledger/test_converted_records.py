"""The migration to schema 17 (24 on PostgreSQL) converts records that only releases up to 0.4.0 wrote."""

import json
from contextlib import closing

import apsw
import msgspec
import psycopg

from tests.polling import eventually
from wsaios import Context, Scheduler
from wsaios.kernel.costs.usage import BILLION, Spend
from wsaios.kernel.functions.durable import prefix_of
from wsaios.kernel.ids import decode
from wsaios.ledger.statements import migrations
from wsaios.scheduler.requests import BatchRowsOf


def connected(url):
    if url.startswith("sqlite"):
        return closing(apsw.Connection(url.removeprefix("sqlite:///")))
    address, _, schema = url.partition("?schema=")
    return psycopg.connect(address, options=f"-c search_path={schema}")


def before_migration(url, *statements):
    """Run these statements with their parameters, and let the next scheduler apply the migration again."""
    is_sqlite = url.startswith("sqlite")
    with connected(url) as connection:
        for text, *values in statements:
            connection.execute(text if is_sqlite else text.replace("?", "%s"), values)
        connection.execute("PRAGMA user_version = 16" if is_sqlite else "DELETE FROM migration WHERE version >= 24")


def record(collection, key, value):
    return "INSERT INTO record (collection, key, expires_us, value) VALUES (?, ?, 0, ?)", collection, key, value


def fact(component, key, value):
    text = "INSERT INTO fact (component, key, value, version, changed_us) VALUES (?, ?, ?, 1, 1)"
    return text, component, key, json.dumps(value)


def upload_ids(batch_id, ids, **meta):
    number = decode(batch_id, "batch")
    yield "UPDATE batch SET meta = ? WHERE id = ?", json.dumps({"id_column": "ticket", **meta}), number
    yield record("input_ids.rows", str(number), b"%d" % len(ids))
    for start in range(0, len(ids), 1000):
        yield record("input_ids", f"{number}/{start}", msgspec.json.encode(ids[start : start + 1000]))


async def rows_of(scheduler, batch_id, after=0):
    return await scheduler._send(BatchRowsOf(decode(batch_id, "batch"), after, 1000, arguments=True))  # noqa: SLF001


async def test_the_rows_of_a_large_upload_get_their_ids(url):
    async with Scheduler(url) as scheduler:
        scheduler.add_handler("same", lambda n: n)
        await scheduler.pause("all")
        batch = await scheduler.submit_many("same", [{"n": n} for n in range(4200)])
    # The upload was killed before it had stored its last page.
    before_migration(url, *upload_ids(batch.id, [n if n % 2 else f'"票{n}\0' for n in range(4199)]))
    async with Scheduler(url) as scheduler:
        rows = [row for after in range(0, 4200, 1000) for row in await rows_of(scheduler, batch.id, after)]
    assert [row.input_id for row in rows] == [*(n if n % 2 else f'"票{n}\0' for n in range(4199)), None]
    assert json.loads(rows[7].arguments) == {"n": 7, "ticket": 7}


async def test_the_unfinished_rows_of_an_upload_continue_in_their_stages(url):
    failing = {"first": 1, "second": 2}

    def stage(name):
        def handler(n=0):
            if failing.get(name) == n:
                raise ValueError(n)
            return n

        return handler

    def new_scheduler():
        scheduler = Scheduler(url)
        for name in ("first", "second", "third"):
            scheduler.add_handler(name, stage(name))
        return scheduler

    async with new_scheduler() as scheduler:
        rows = [{}, {"n": 1}, {"n": 2}]
        batch = await scheduler.submit_many("first", rows, then=["second", "third"], max_attempts=1)
        await batch.wait()
    before_migration(url, *upload_ids(batch.id, ["a", "b", "c"]))
    failing.clear()
    async with new_scheduler() as scheduler:
        await scheduler.replay(batch.id)
        for row in await rows_of(scheduler, batch.id):
            await scheduler.result(row.id)
        rows = await rows_of(scheduler, batch.id)
    assert [(row.input_id, row.result) for row in rows] == [("a", b"0"), ("b", b"1"), ("c", b"2")]


async def test_usage_in_late_records_and_in_notices_is_counted_once(url):
    async def function(context: Context):
        return await context.step("one", lambda: 1)

    async def cost():
        usage = (await scheduler.status(task.id)).usage
        return usage and usage.cost

    async with Scheduler(url) as scheduler:
        scheduler.add_handler("function", function)
        task = await scheduler.submit("function")
        await task.result()
        scheduler.add_handler("plain", lambda: 1)
        plain = await scheduler.submit("plain")
        await plain.result()
    number = decode(task.id)
    late = msgspec.msgpack.encode([[1, 0, 0, 0, BILLION, 0, 0, None], False, 0])
    notice = {"kind": "usage", "number": number, "spend": msgspec.to_builtins(Spend(calls=1, nanocost=2 * BILLION))}
    before_migration(
        url,
        record("durable.late", prefix_of(number) + "1", late),
        fact("durable", "1.1.1", notice),
        fact("durable", "1.1.3", notice | {"number": decode(plain.id)}),
        fact("durable", "1.1.2", {"kind": "budget", "number": number, "cost": 5}),
    )
    for _ in range(2):
        async with Scheduler(url) as scheduler:
            await eventually(cost)
            assert await cost() == 3


async def test_a_goal_is_charged_with_its_unfinished_cycle_unless_it_has_been(url):
    def plan(goal, **more):
        fields = {"goal": goal, "tenant": "default", "priority": 0, "actions": ["ask"], "begun_us": 1}
        return fact("plan", goal, fields | {"cycle": {"tokens": 10, "cost": 0.2}} | more)

    async with Scheduler(url):
        pass
    progress = {"cycles": 3, "tokens": 5, "cost": 0.1}
    plans = plan("first"), plan("later"), plan("charged", accounted=True)
    before_migration(url, *plans, fact("progress", "later", progress), fact("progress", "charged", progress))
    with connected(url) as connection:
        if url.startswith("sqlite"):
            connection.execute(migrations("sqlite")[16])
        else:
            connection.execute(migrations("postgres")[23])
            connection.execute("INSERT INTO migration (version) VALUES (24)")
            connection.execute(migrations("postgres")[23])  # as the tables' owner may
        query = "SELECT CAST(value AS text) FROM fact WHERE component = 'progress' ORDER BY key"
        stored = [json.loads(value) for (value,) in connection.execute(query)]
    assert stored == [progress, {"tokens": 10, "cost": 0.2}, {"cycles": 3, "tokens": 15, "cost": 0.3}]
