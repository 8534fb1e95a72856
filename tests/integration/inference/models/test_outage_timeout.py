"""A model's `outage_timeout_s` against a real server, and what `why` and `doctor` say about a model that fails."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from tests.acceptance.model_service import chat, error, model_service
from tests.polling import eventually
from tests.servers.redis import served_redis
from tests.servers.wsaios_worker import WorkerProcess
from wsaios import Context, Scheduler, errors
from wsaios.sdk.admin import health

pytestmark = pytest.mark.slow
LIMIT_S = 120


@pytest.fixture
def provider(monkeypatch):
    monkeypatch.setattr(health, "downloaded", list)
    with model_service() as service:
        service.script = lambda _: error(401, "wrong key")
        yield service


async def hints(url):
    return [hint.what for hint in (await asyncio.to_thread(health.examine, url)).hints]


async def test_tasks_children_and_steps_wait_for_a_refused_key_and_say_so(provider, url):
    scheduler = Scheduler(url)
    scheduler.add_model("chat", base_url=provider.url, outage_timeout_s=600)

    @scheduler.handler()
    async def one(context: Context):
        return await context.call("ask", "model/chat", {"prompt": "call"}, max_attempts=1)

    @scheduler.handler()
    async def many(context: Context):
        return await context.call_many("ask", "model/chat", [{"prompt": "row"}] * 8)

    steps = [
        {"id": "single", "model": "chat", "args": {"prompt": "step"}, "max_attempts": 1},
        {"id": "batch", "model": "chat", "foreach": "[1, 2, 3, 4, 5, 6, 7, 8].map(n, {'n': n})", "prompt": "{n}"},
    ]
    async with scheduler:
        run = await scheduler.run_workflow({"name": "flow", "steps": steps})
        tasks = [await scheduler.submit(name) for name in ("one", "many")]
        tasks.append(await scheduler.submit("model/chat", {"prompt": "task"}, max_attempts=1))
        await eventually(lambda: all(provider.prompts.count(text) > 1 for text in ("call", "step", "task", "8")))
        await eventually(lambda: provider.prompts.count("row") >= 16)
        for task in tasks:
            detail = (await scheduler.why(task)).detail
            assert "the provider of model/chat failed" in detail
            assert "wrong key" in detail
        [hint] = await hints(url)
        assert ("model/chat" in hint, "wrong key" in hint) == (True, True)
        provider.script = lambda _: chat("yes")
        assert [await task.result(LIMIT_S) for task in tasks] == ["yes", ["yes"] * 8, "yes"]
        await run.result(LIMIT_S)
        assert await hints(url) == []


@pytest.mark.regression
async def test_a_functions_deadline_ends_the_wait_of_its_calls_unless_they_have_their_own(provider, tmp_path):
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db")
    scheduler.add_model("chat", base_url=provider.url, outage_timeout_s=600)
    now = datetime.now(UTC)

    @scheduler.handler()
    async def one(context: Context):
        return await context.call("ask", "model/chat", {"prompt": "call"}, max_attempts=1)

    @scheduler.handler()
    async def many(context: Context):
        return await context.call_many("ask", "model/chat", [{"prompt": "row"}], max_attempts=1)

    @scheduler.handler()
    async def later(context: Context):
        tomorrow = now + timedelta(days=1)
        return await context.call("ask", "model/chat", {"prompt": "later"}, max_attempts=1, deadline=tomorrow)

    async with scheduler:
        *late, waiting = [await scheduler.submit(name, deadline=now) for name in ("one", "many", "later")]
        for task in late:
            with pytest.raises(errors.TaskFailed, match="wrong key"):
                await task.result(LIMIT_S)
        await eventually(lambda: provider.prompts.count("later") > 1)
        provider.script = lambda _: chat("yes")
        assert await waiting.result(LIMIT_S) == "yes"


@pytest.mark.regression
async def test_a_call_of_a_model_without_the_setting_inherits_no_deadline(provider, tmp_path):
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db")
    scheduler.add_model("chat", base_url=provider.url)
    provider.script = lambda _: chat("yes")

    @scheduler.handler()
    async def one(context: Context):
        return await context.call("ask", "model/chat", {"prompt": "call"})

    async with scheduler:
        task = await scheduler.submit("one", deadline=datetime.now(UTC))
        await task.result(LIMIT_S)
        [step] = await scheduler.task_steps(task.id)
        assert (await scheduler.status(step.child)).deadline is None


async def test_doctor_names_a_waiting_task_although_its_model_answers_others(provider, tmp_path):
    url = f"sqlite:///{tmp_path}/work.db"
    scheduler = Scheduler(url)
    scheduler.add_model("chat", base_url=provider.url, outage_timeout_s=600)
    provider.script = lambda request: error(500, "crashed") if "bad input" in str(request.body) else chat("yes")

    async def hints_after_an_answer():
        await (await scheduler.submit("model/chat", {"prompt": "good"})).result(LIMIT_S)
        return str(await hints(url))

    async with scheduler:
        task = await scheduler.submit("model/chat", {"prompt": "bad input"})
        assert "crashed" in await eventually(hints_after_an_answer, lambda text: task.id in text)


async def test_doctor_reports_a_failing_model_without_the_setting_until_it_answers(provider, tmp_path):
    url = f"sqlite:///{tmp_path}/work.db"
    scheduler = Scheduler(url)
    scheduler.add_model("chat", base_url=provider.url)
    async with scheduler:
        with pytest.raises(errors.TaskFailed):
            await (await scheduler.submit("model/chat", {"prompt": "a"}, backoff_max_s=0.01)).result(LIMIT_S)
        hint, failed_task = await hints(url)
        assert hint.startswith("model/chat: its last 3 attempts failed")
        assert failed_task.startswith("model/chat has 1 task that failed")
        assert "wrong key" in hint
        provider.script = lambda _: chat("yes")
        await (await scheduler.submit("model/chat", {"prompt": "b"})).result(LIMIT_S)
        assert await hints(url) == [failed_task]


@pytest.mark.parametrize("set_on", ["scheduler", "worker", "worker of a declared model"])
async def test_micro_batches_on_a_remote_worker_wait(provider, tmp_path, set_on):
    model = f'[models.embed]\napi = "embeddings"\nbase_url = "{provider.url}"\napi_key_env = "OPENAI_API_KEY"\n'
    patient = model + "outage_timeout_s = 600\n"
    schedulers_model = {"scheduler": patient, "worker": ""}.get(set_on, model)
    with served_redis(tmp_path) as redis:
        lane = f'[lanes.far]\nengine = "celery"\nbroker = "{redis.url}"\nhandlers = ["model/embed"]\n'
        lane += "heartbeat_s = 0.2\nmissed_heartbeats = 1000\nadopt_s = 0.1\n"
        (tmp_path / "scheduler.toml").write_text(lane + schedulers_model)
        (tmp_path / "wsaios.toml").write_text(lane + (model if set_on == "scheduler" else patient))
        async with Scheduler(f"sqlite:///{tmp_path}/work.db", config=tmp_path / "scheduler.toml") as scheduler:
            options = {"max_attempts": 1, "backoff_max_s": 0.01}
            tasks = [await scheduler.submit("model/embed", {"text": text}, **options) for text in "ab"]
            with WorkerProcess(tmp_path, env=provider.environment):
                await eventually(lambda: any(request.body["input"] == ["a"] for request in provider.requests))
                await eventually(tasks[0].status, lambda status: status.state != "running")
                provider.script = lambda _: None
                assert all([await task.result(LIMIT_S) for task in tasks])
