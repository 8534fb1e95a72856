"""The migration to schema 18 (25 on PostgreSQL) converts values that earlier releases left to their readers.

The rows are written as those releases wrote them. `tests/compatibility` continues the work in their real ledgers.
"""

import json
from contextlib import closing

import apsw
import msgspec
import psycopg
import pytest

from wsaios import Scheduler
from wsaios.kernel.costs.accounts import NO_LINEAGE, Lineage, Terms, lineage_in, statement_of
from wsaios.kernel.costs.usage import BILLION, NOTHING, Spend
from wsaios.kernel.functions.durable import WaitView, approval_key, prefix_of, step_key
from wsaios.kernel.ids import encode
from wsaios.kernel.storage.record import Record
from wsaios.kernel.tasks.task import Body, Flag
from wsaios.ledger.statements import migrations

TOP, MIDDLE, BATCH, ROW, LEAF, RUN = (0x0CD842C13C002000 + (number << 22) for number in range(6))
GOAL = "goal_727d602dd857ce736694"
# A NUL, which PostgreSQL's JSON operators refuse, and a text that only looks like one.
TEXT = "票\0 \\u0000"


class OldLedger:
    """Writes rows, applies the migration, and decodes the rows with today's types."""

    def __init__(self, connection):
        self._connection = connection
        self._is_sqlite = isinstance(connection, apsw.Connection)

    def _run(self, text, *values):
        return self._connection.execute(text if self._is_sqlite else text.replace("?", "%s"), values)

    def _insert(self, table, **row):
        marks = ("jsonb(?)" if self._is_sqlite and column == "body" else "?" for column in row)
        self._run(f"INSERT INTO {table} ({', '.join(row)}) VALUES ({', '.join(marks)})", *row.values())

    def _key(self, text):
        return text if self._is_sqlite else text.encode()

    def migrate(self):
        """Apply it twice, since the second time must change nothing."""
        for _ in range(2):
            self._connection.execute(migrations("sqlite")[17] if self._is_sqlite else migrations("postgres")[24])

    def add_task(self, number, body, *, batch=0, ended_as=0, due_us=None):
        shard = {"lane": "async", "tenant": "default", "handler": "h", "concurrency_key": ""}
        self._insert("shard", id=number, batch=batch, **shard)
        row = {"id": number, "shard": number, "fence": 0, "key": 0, "body": json.dumps(body)}
        if ended_as:
            self._insert("outcome", state=ended_as, ended_us=1, codec=0, result=b"kept", **row)
        else:
            self._insert("live", state=1, due_us=due_us, **row)

    def add_batch(self, number, meta):
        row = {"handler": "h", "tenant": "default", "created_us": 1, "sealed_us": 1, "ranges": "[]", "ended": "{}"}
        self._insert("batch", id=number, state=1, rows=1, keep=False, unfinished=True, meta=json.dumps(meta), **row)

    def add_run(self, number):
        row = {"version": "v", "name": "flow", "tenant": "default", "priority": 0, "created_us": 1, "input": "{}"}
        self._insert("run", id=number, state=1, ended_us=0, tries=0, **row)

    def add_fact(self, component, key, value):
        text = None if value is None else json.dumps(value)
        self._insert("fact", component=self._key(component), key=self._key(key), value=text, version=1, changed_us=1)

    def add_record(self, collection, key, value):
        self._insert("record", collection=self._key(collection), key=self._key(key), expires_us=0, value=value)

    def body(self, number):
        column = "json(body)" if self._is_sqlite else "body::text"
        query = f"SELECT {column} FROM live WHERE id = ? UNION ALL SELECT {column} FROM outcome WHERE id = ?"
        ((text,),) = self._run(query, number, number)
        return msgspec.json.decode(text, type=Body)

    def meta(self, number):
        ((text,),) = self._run("SELECT CAST(meta AS text) FROM batch WHERE id = ?", number)
        return json.loads(text)

    def fact(self, component, key):
        query = "SELECT CAST(value AS text) FROM fact WHERE component = ? AND key = ? AND value IS NOT NULL"
        return next((json.loads(text) for (text,) in list(self._run(query, *map(self._key, (component, key))))), None)

    def records(self, collection):
        rows = self._run("SELECT key, value FROM record WHERE collection = ?", self._key(collection))
        return {key if self._is_sqlite else key.decode(): value for key, value in rows}

    def account(self, number, kind="task"):
        prefix = f"{encode(number, kind)}/"
        records = self.records("accounts").items()
        return statement_of(Record(key, value) for key, value in records if key.startswith(prefix))


@pytest.fixture
async def ledger(url):
    async with Scheduler(url):
        pass
    if url.startswith("sqlite"):
        connection = apsw.Connection(url.removeprefix("sqlite:///"))
    else:
        address, _, schema = url.partition("?schema=")
        connection = psycopg.connect(address, options=f"-c search_path={schema}")
    with closing(connection):
        yield OldLedger(connection)


def old_spend(times, reason=None):
    """Return a `Spend` of release 0.4.0, whose amounts take every size that MessagePack has for a number."""
    amounts = [1, 200, 300, 70_000, 5 * BILLION, 2, 9, None, 3, 4, 5, 6, 7, 9]
    return [reason if amount is None else amount * times for amount in amounts]


def charged(times):
    """Return `old_spend` as an account has it: without the fields that say how one answer ended."""
    spend = msgspec.convert(old_spend(times), Spend)
    return msgspec.structs.replace(spend, truncated=0, cut_prompts=0)


def old_body(*, flags=0, step=None, spend=None, durable=None):
    """Return a body with as few fields as an earlier release had for these values."""
    body = [1000, 0, 0, 0, 0, 0, flags, 0, 0, None, None, None, TEXT, 0, [], 0, step, [], 0, "", 0, 0]
    if durable is not None:
        return [*body, spend, "", 0, None, durable]
    return body if spend is None else [*body, spend]


def function(*, cap=None, parent=0, passed=None, **fields):
    budget = None if cap is None else [round(cap * BILLION), 0, 0, 0, 0, 0]
    durable = [True, True, [], [], "", 0, 0, budget, parent, "", 0, False, False, "", passed, 0, "", None]
    return old_body(durable=durable, **fields)


def add_child_batch(ledger, *subtotals, counted=None):
    step = step_key(MIDDLE, 0, "rows")
    definition = {"max_cost": 7.5, "token_budget": 90, "prompt": TEXT}
    ledger.add_batch(BATCH, {"parent_step": {"task": MIDDLE, "step": step}, "definition": definition})
    record = ["rows", "call_many", "waiting", 1 << 50, 0, b"", None, BATCH, counted, None, b""]
    ledger.add_record("durable.steps", step, msgspec.msgpack.encode(record))
    for number, spend in enumerate(subtotals):
        ledger.add_record(
            "usage.batches", f"{BATCH}\x1f{number}", msgspec.json.encode(["default", 1, "h", BATCH, spend])
        )


def add_plan(ledger, **work):
    plan = {"goal": GOAL, "bound": {"text": TEXT}, "cycle": {"number": 3, "why": TEXT, "tokens": 5, "cost": 0.1}}
    ledger.add_fact("plan", GOAL, plan | work)
    return plan | work


def test_nested_work_gets_its_lineage_and_is_charged_to_every_account_above_it(ledger):
    ledger.add_task(TOP, function(cap=10.5, spend=old_spend(1), flags=Flag.STARTED))
    ledger.add_task(MIDDLE, function(parent=TOP, spend=old_spend(5, "stop"), passed=old_spend(3)))
    add_child_batch(ledger, old_spend(4), old_spend(6))
    ledger.add_task(ROW, function(spend=old_spend(4)), batch=BATCH)
    ledger.add_task(LEAF, function(parent=ROW, spend=old_spend(100)))
    ledger.add_fact("accounts", "upgrade", [TOP, MIDDLE, ROW, LEAF])
    ledger.add_fact("accounts", "leftovers", {"capped": [TOP], "notices": []})
    ledger.migrate()

    top, middle, batch, row = encode(TOP), encode(MIDDLE), encode(BATCH, "batch"), encode(ROW)
    assert [ledger.body(number).lineage for number in (TOP, MIDDLE, ROW, LEAF)] == [
        None,
        Lineage((top,), (top,)),
        None,
        Lineage((top, middle, batch, row), (top, batch)),
    ]
    assert lineage_in(ledger.meta(BATCH)) == Lineage((top, middle), (top,))
    below = [ledger.account(number).below for number in (TOP, MIDDLE, ROW, LEAF)]
    assert below == [charged(112), charged(110), charged(100), NOTHING]
    assert (ledger.account(TOP).terms, ledger.account(TOP).own) == (Terms(10.5), msgspec.convert(old_spend(1), Spend))
    account = ledger.account(BATCH, "batch")
    assert (account.below, account.terms) == (charged(100), Terms(7.5, token_budget=90))
    flags = [ledger.body(number).flags for number in (TOP, MIDDLE, ROW, LEAF)]
    assert flags == [Flag.STARTED | Flag.CAPPED | Flag.STARTED_WORK, Flag.STARTED_WORK, Flag.STARTED_WORK, 0]
    assert ledger.meta(BATCH)["started_work"] is True
    assert ledger.body(MIDDLE).reason == ledger.meta(BATCH)["definition"]["prompt"] == TEXT
    assert ledger.fact("accounts", "upgrade") is ledger.fact("accounts", "leftovers") is None


@pytest.mark.parametrize("reason", [None, "stop", "a reason that is too long for a short text"])
def test_what_a_function_has_counted_of_its_replayed_batch_is_not_charged_again(ledger, reason):
    ledger.add_task(MIDDLE, function())
    add_child_batch(ledger, old_spend(5), counted=old_spend(1, reason))
    ledger.add_fact("accounts", "upgrade", [MIDDLE])
    ledger.migrate()
    assert ledger.account(MIDDLE).below == charged(4)
    assert "started_work" not in ledger.meta(BATCH)


def test_a_child_that_has_ended_is_charged_and_one_whose_parent_has_ended_is_not(ledger):
    ledger.add_task(TOP, function())
    ledger.add_task(MIDDLE, function(parent=TOP, spend=old_spend(1)), ended_as=8)
    ledger.add_task(LEAF, function(parent=MIDDLE, spend=old_spend(10)))
    ledger.add_fact("accounts", "upgrade", [TOP, MIDDLE, LEAF])
    ledger.migrate()
    assert (ledger.account(TOP).below, ledger.account(MIDDLE).below) == (charged(1), NOTHING)
    assert ledger.body(LEAF).lineage is None


def test_late_usage_is_charged_to_its_task_and_a_notice_to_the_work_above_too(ledger):
    ledger.add_task(TOP, function())
    ledger.add_task(MIDDLE, function(parent=TOP))
    ledger.add_fact("accounts", "upgrade", [TOP, MIDDLE])
    notices = [{"number": MIDDLE, "spend": old_spend(1), "name": TEXT}, {"number": LEAF, "spend": old_spend(2)}]
    ledger.add_fact("accounts", "leftovers", {"capped": [], "notices": notices})
    for key in "12":
        ledger.add_record("durable.late", prefix_of(LEAF) + key, msgspec.msgpack.encode([old_spend(1), False, 0]))
    ledger.migrate()
    assert [ledger.account(number).below for number in (TOP, MIDDLE, LEAF)] == [charged(1), charged(1), charged(4)]
    assert ledger.records("durable.late") == {}


@pytest.mark.parametrize("ended_as", [0, 7])
def test_a_cap_that_an_earlier_release_has_moved_is_flagged_and_keeps_its_present_amount(ledger, ended_as):
    ledger.add_task(TOP, function(cap=3), ended_as=ended_as)
    ledger.add_task(LEAF, function(), ended_as=ended_as)
    ledger.add_fact("accounts", "leftovers", None)
    ledger.add_record("accounts", f"{encode(TOP)}/terms", b'{"max_cost":8.0}')
    ledger.migrate()
    assert (ledger.body(TOP).flags, ledger.body(TOP).reason, ledger.body(LEAF).flags) == (Flag.CAPPED, TEXT, 0)
    assert ledger.account(TOP).terms == Terms(8.0)


def test_the_task_of_a_cycle_is_charged_to_its_goal(ledger):
    ledger.add_task(TOP, old_body(spend=old_spend(1)))
    plan = add_plan(ledger, task=TOP)
    ledger.add_fact("progress", GOAL, {"cycles": 2, "tokens": 50, "cost": 0.2})
    ledger.migrate()
    lineage = Lineage((GOAL, f"{GOAL}.3"), (GOAL,))
    assert ledger.body(TOP) == msgspec.structs.replace(
        msgspec.convert(old_body(spend=old_spend(1)), Body), lineage=lineage
    )
    counts = {"unpriced": 2, "estimated": 6}
    assert ledger.fact("progress", GOAL) == {"cycles": 2, "tokens": 70_050, "cost": 5.2, **counts}
    assert ledger.fact("plan", GOAL) == plan | {"cycle": plan["cycle"] | {"tokens": 70_005, "cost": 5.1, **counts}}
    assert ledger.records("accounts") == {}


def test_a_row_below_a_goal_is_charged_only_as_part_of_its_batch(ledger):
    ledger.add_task(MIDDLE, function())
    add_child_batch(ledger, old_spend(1))
    ledger.add_task(ROW, function(spend=old_spend(1)), batch=BATCH)
    ledger.add_fact("accounts", "upgrade", [MIDDLE, ROW])
    add_plan(ledger, task=MIDDLE)
    ledger.migrate()
    assert ledger.fact("progress", GOAL)["cost"] == 5


@pytest.mark.parametrize("stored_terms", [None, Terms(started_work=True, stop=TEXT)])
def test_the_run_of_a_cycle_and_its_steps_belong_to_the_goal(ledger, stored_terms):
    ledger.add_run(RUN)
    ledger.add_task(TOP, old_body(step=[RUN, 0, -1], spend=old_spend(1)))
    ledger.add_task(MIDDLE, old_body(step=[RUN, 1, -1]))
    ledger.add_task(ROW, old_body(step=[RUN, 2, 0], spend=old_spend(10)), batch=BATCH)
    ledger.add_task(LEAF, old_body(step=[RUN + 1, 0, -1], spend=old_spend(100)))
    add_plan(ledger, run=RUN)
    if stored_terms:
        ledger.add_record("accounts", f"{encode(RUN, 'run')}/terms", msgspec.json.encode(stored_terms))
    ledger.migrate()
    lineage = Lineage((GOAL, f"{GOAL}.3"), (GOAL,))
    of_steps = lineage.below(encode(RUN, "run"), capped=False)
    assert [ledger.body(number).lineage for number in (TOP, MIDDLE, ROW, LEAF)] == [of_steps, of_steps, None, None]
    account = ledger.account(RUN, "run")
    assert (account.terms, account.below) == (
        msgspec.structs.replace(stored_terms or Terms(), lineage=lineage),
        NOTHING,
    )
    assert ledger.fact("progress", GOAL)["cost"] == 5


@pytest.mark.parametrize("stored_terms", [None, b"{}"])
def test_a_run_whose_step_has_a_child_has_started_work(ledger, stored_terms):
    ledger.add_run(RUN)
    ledger.add_task(TOP, function(step=[RUN, 0, -1], spend=old_spend(10)))
    ledger.add_task(LEAF, function(parent=TOP, spend=old_spend(1)))
    ledger.add_fact("accounts", "upgrade", [TOP, LEAF])
    if stored_terms:
        ledger.add_record("accounts", f"{encode(RUN, 'run')}/terms", stored_terms)
    ledger.migrate()
    assert ledger.body(LEAF).lineage == Lineage((encode(RUN, "run"), encode(TOP)))
    account = ledger.account(RUN, "run")
    assert (account.terms, account.below) == (Terms(lineage=NO_LINEAGE, started_work=True), charged(1))


def test_a_task_that_has_yet_to_start_gets_its_delay(ledger):
    rewritten = msgspec.to_builtins(msgspec.convert(old_body(), Body))
    ledger.add_task(TOP, old_body(), due_us=1500)
    ledger.add_task(MIDDLE, rewritten, due_us=1600)
    ledger.add_task(BATCH, msgspec.to_builtins(Body(1000, delay_us=7)), due_us=1500)
    ledger.add_task(ROW, old_body(flags=Flag.STARTED), due_us=1500)
    ledger.add_task(LEAF, old_body(), due_us=900)
    ledger.migrate()
    assert [ledger.body(number).delay_us for number in (TOP, MIDDLE, BATCH, ROW, LEAF)] == [500, 600, 7, 0, 0]
    assert ledger.body(TOP) == Body(1000, reason=TEXT, delay_us=500)


def test_a_trigger_gets_the_latest_time_that_it_has_fired_for(ledger):
    states = {
        "no history": {"last_us": 5, "fault": TEXT},
        "backfilled": {"last_us": 5, "history": [[8, "succeeded", "task_a"], [9, "missed", ""]]},
        "in a snapshot": {"last_us": 5, "latest_us": 5},
        "stored": {"last_us": 5, "latest_us": 20},
        "never fired": {"history": [[9, "skipped"]]},
    }
    for name, state in states.items():
        ledger.add_fact("trigger_standing", name, state)
    ledger.add_fact("trigger_history", "in a snapshot", [[7, "failed", "task_a"]])
    ledger.add_fact("trigger_standing", "removed", None)
    ledger.migrate()
    stored = {name: ledger.fact("trigger_standing", name) for name in states}
    assert [state.get("latest_us") for state in stored.values()] == [5, 8, 7, 20, None]
    assert stored["no history"]["fault"] == TEXT
    assert ledger.fact("trigger_standing", "removed") is None


def test_an_open_wait_gets_the_name_of_its_step(ledger):
    show = {"text": TEXT, "cursor": ""}
    old = {"task": "t", "handler": "h", "tenant": "a/票", "event": "go", "show": show}
    old |= {"since": "2026-12-29T01:37:24Z", "timeout_at": None, "cursor": ""}
    names = ("go", 'outer/"票"\\#2')
    for name in names:
        ledger.add_record("durable.waits", approval_key("a/票", step_key(TOP, 12, name)), msgspec.json.encode(old))
    new = msgspec.json.encode(old | {"step": "new", "needs_key": True})
    ledger.add_record("durable.waits", approval_key("a/票", step_key(TOP, 0, "new")), new)
    ledger.migrate()
    waits = [msgspec.json.decode(value, type=WaitView) for value in ledger.records("durable.waits").values()]
    assert {wait.step: wait.show for wait in waits} == dict.fromkeys((*names, "new"), show)
    assert new in ledger.records("durable.waits").values()


def test_only_the_record_of_a_file_without_its_writer_is_deleted(ledger):
    kept = {"b" * 64: b'{"batch":"batch_a"}', "mixed/7": b"1", f"compare/{'c' * 64}": b"1"}
    for key, value in {"a" * 64: b"1", **kept}.items():
        ledger.add_record("written_files", key, value)
    ledger.migrate()
    assert ledger.records("written_files") == kept
