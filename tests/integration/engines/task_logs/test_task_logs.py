"""The lines that handlers log are stored with their tasks."""

import asyncio
import json
import logging
import os
import secrets
import shutil
from contextlib import closing

import apsw
import pytest
from typer.testing import CliRunner

from tests.integration.engines.cluster.helpers import Cluster
from tests.integration.engines.durable.conftest import LIMIT_S, suspended
from tests.integration.engines.task_logs import handlers
from tests.integration.engines.task_logs.handlers import log
from tests.polling import eventually
from tests.servers.redis import served_redis
from wsaios import LaneSpec, Scheduler
from wsaios.cli.task.commands import task as task_command
from wsaios.kernel.errors import TaskFailed
from wsaios.kernel.tasks.task_log import KEPT_ATTEMPTS, MAX_BYTES, MAX_LINES
from wsaios.sdk.admin.maintenance import prune


@pytest.fixture
def scheduler(tmp_path):
    return Scheduler(f"sqlite:///{tmp_path}/work.db", grace_s=0)


async def finished(scheduler, handler, arguments=None, **options):
    task = await scheduler.submit(handler, arguments or {}, **options)
    await task.result(LIMIT_S)
    return task


async def check_flaky(scheduler):
    lines = await (await finished(scheduler, "flaky", tenant="acme")).logs()
    assert [(each.attempt, each.level, each.logger, each.message.splitlines()[0]) for each in lines] == [
        (1, "info", "", "charging order=7"),
        (1, "error", "shop", "card 4 failed"),
        (2, "info", "", "charging order=7"),
    ]
    assert lines[1].message.endswith("ValueError: declined")


def stored(tmp_path):
    with closing(apsw.Connection(str(tmp_path / "work.db"))) as database:
        database.set_busy_timeout(30_000)
        return database.execute("SELECT count(*) FROM record WHERE collection LIKE 'task_logs%'").fetchone()[0]


@pytest.mark.parametrize("kind", ["async", "thread", pytest.param("process", marks=pytest.mark.slow)])
async def test_the_lines_of_each_attempt_are_stored_when_the_result_is(tmp_path, kind):
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", lanes={"own": LaneSpec("own", 1, kind)})
    function = handlers.flaky_coroutine if kind == "async" else handlers.flaky
    scheduler.handler(name="flaky", lane="own", backoff_initial_s=0)(function)
    async with scheduler:
        await check_flaky(scheduler)


@pytest.mark.slow
async def test_the_lines_of_a_celery_worker_are_stored(tmp_path):
    (tmp_path / "redis").mkdir()
    with served_redis(tmp_path / "redis") as redis, Cluster(tmp_path, redis.url, f"l{secrets.token_hex(3)}") as cluster:
        cluster.configure('handlers = ["flaky"]\n')
        shutil.copy(handlers.__file__, cluster.away / "loggers.py")
        cluster.worker("--app", "loggers:app", "--slots", 1)
        async with cluster.scheduler() as scheduler:
            await check_flaky(scheduler)


@pytest.mark.slow
async def test_the_lines_of_a_running_call_are_shown_and_outlive_its_process(tmp_path):
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", lanes={"own": LaneSpec("own", 1, "process")})
    scheduler.handler(lane="own", delivery="at_most_once")(handlers.crash)
    async with scheduler:
        task = await scheduler.submit("crash", {"path": str(tmp_path / "go")})
        await eventually(task.logs)
        (tmp_path / "go").touch()
        with pytest.raises(Exception, match="Lost"):
            await task.result(LIMIT_S)
        assert [each.message for each in await task.logs()] == ["about to crash"]


async def test_a_suspended_function_keeps_its_lines(scheduler):
    @scheduler.handler()
    async def agent(context):
        log.warning("asking")
        await context.wait_for("approval")

    async with scheduler:
        task = await scheduler.submit("agent")
        await suspended(task)
        assert [each.message for each in await eventually(task.logs)] == ["asking"]


async def test_only_the_last_lines_of_the_last_attempts_are_kept(scheduler, caplog, monkeypatch):
    # pytest-xdist cannot send a report whose captured log has a lone surrogate.
    monkeypatch.setattr(type(caplog.handler), "emit", lambda *_: None)

    @scheduler.handler()
    async def chatty(width: int):
        for number in range(300):
            log.warning("%d \0\ud800%s", number, "x" * width)

    @scheduler.handler(max_attempts=20, backoff_initial_s=0)
    async def stubborn(context):
        log.warning("trying")
        assert context.attempt == 12

    async with scheduler:
        notice, *lines = await (await finished(scheduler, "chatty", arguments={"width": 1})).logs()
        assert [int(each.message.split()[0]) for each in lines] == list(range(300 - MAX_LINES, 300))
        assert notice.message.endswith(": 200")
        lines = await (await finished(scheduler, "chatty", arguments={"width": 5000})).logs()
        assert sum(len(each.message) for each in lines) < MAX_BYTES
        assert lines[-1].message.startswith("299")
        lines = await (await finished(scheduler, "stubborn")).logs()
        assert [each.attempt for each in lines] == list(range(13 - KEPT_ATTEMPTS, 13))


async def test_concurrent_calls_keep_their_own_lines_as_filters_left_them(scheduler, monkeypatch):
    def redact(record):
        record.msg = record.msg.replace("hunter2", "***")
        return True

    handler = logging.Handler()
    handler.emit, handler.filters = lambda _: None, [redact]
    monkeypatch.setattr(log, "handlers", [handler])
    both = asyncio.Barrier(2)

    @scheduler.handler()
    async def login(name: str):
        await both.wait()
        log.warning("%s has the password hunter2", name)

    async with scheduler:
        tasks = await asyncio.gather(*(finished(scheduler, "login", arguments={"name": name}) for name in "ab"))
        found = [[each.message for each in await task.logs()] for task in tasks]
    assert found == [["a has the password ***"], ["b has the password ***"]]


async def test_a_traceback_is_stored_as_a_filter_redacted_it(scheduler, monkeypatch):
    def redact(record):
        record.exc_text = logging.Formatter().formatException(record.exc_info).replace("hunter2", "***")
        return True

    monkeypatch.setattr(log, "filters", [redact])

    @scheduler.handler()
    async def login():
        log.error("refused", exc_info=ValueError("wrong password hunter2"))

    async with scheduler:
        [line] = await (await finished(scheduler, "login")).logs()
    assert line.message == "refused\nValueError: wrong password ***"


async def test_the_command_shows_the_lines_until_their_task_is_pruned(scheduler, tmp_path):
    @scheduler.handler()
    async def speak(words: str):
        if words:
            log.warning(words)

    async with scheduler:
        await finished(scheduler, "speak", arguments={"words": ""})
        assert stored(tmp_path) == 0
        task = await finished(scheduler, "speak", arguments={"words": "hello \x1b[2J"})

    def command(*more):
        return CliRunner().invoke(task_command, ["logs", task.id, "--ledger", str(tmp_path / "work.db"), *more]).output

    text = await asyncio.to_thread(command)
    assert "attempt 1 WARNING shop: hello" in text
    assert "\x1b" not in text
    assert json.loads(await asyncio.to_thread(command, "--json"))[0]["message"] == "hello \x1b[2J"
    for older_than_days, records in ((1, 2), (0, 0)):
        await asyncio.to_thread(prune, str(tmp_path / "work.db"), older_than_days)
        assert stored(tmp_path) == records


@pytest.mark.parametrize("kind", ["thread", pytest.param("process", marks=pytest.mark.slow)])
@pytest.mark.regression
async def test_configured_secrets_are_removed(tmp_path, monkeypatch, kind):
    monkeypatch.setenv("SHOP_LOGIN", secrets.token_hex(12))
    monkeypatch.setenv("SHOP_URL", f"redis://shop:{secrets.token_hex(8)}@db/0")
    monkeypatch.setenv("SHOP_WORD_KEY", "none")
    monkeypatch.setenv("OPENAI_API_KEY", secrets.token_hex(20))
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", lanes={"own": LaneSpec("own", 1, kind)})
    scheduler.add_model("shop", api_key_env="SHOP_LOGIN")
    scheduler.handler(name="leak", lane="own", max_attempts=1)(handlers.leak)
    async with scheduler:
        task = await scheduler.submit("leak")
        with pytest.raises(TaskFailed) as failed:
            await task.result()
        lines = await task.logs()
    for text in (failed.value.message, failed.value.traceback):
        assert f"<redacted> {'x' * 1960}<redacted>" in text
        assert os.environ["OPENAI_API_KEY"] not in text
    assert [each.message.lstrip("x") for each in lines] == [
        "<redacted> redis://shop:<redacted>@db/0 none",
        "<redacted>",
    ]
