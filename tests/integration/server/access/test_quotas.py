import asyncio
import os
import shutil
from datetime import UTC, datetime

import pytest

from tests.integration.server.access.service import flow, hold, started
from tests.polling import eventually
from tests.servers.redis import MISSING, RedisServer
from wsaios import Context, ModelOutput, Rate
from wsaios.config.file import read_config
from wsaios.config.sections.access import AccessConfig
from wsaios.kernel.errors import Forbidden, InputError, InvalidInput, QuotaExceeded, RateLimited
from wsaios.kernel.ids import decode
from wsaios.scheduler import requests
from wsaios.server.access.gate import Access
from wsaios.server.access.identity import Identity, Role
from wsaios.server.access.quotas import period_of
from wsaios.server.access.request_limit import LocalWindows

URL = "sqlite:///work.db"


async def _accepted(call):
    try:
        return await call
    except QuotaExceeded:
        return None


async def test_concurrent_submissions_fill_the_waiting_quota_exactly(url):
    async with started(url, '[access.quotas."*"]\nwaiting = 5') as service:
        a = service.a
        tasks = [each for each in await asyncio.gather(*(_accepted(a.submit(delay_s=60)) for _ in range(20))) if each]
        assert len(tasks) == 5
        for call in (a.submit, lambda: a.upload(1), lambda: a.run(flow()), lambda: a.emit("x")):
            with pytest.raises(QuotaExceeded, match="waiting = 5") as caught:
                await call()
            assert caught.value.retry_after_s > 0
        await service.b.submit()
        await a.cancel(tasks[0])
        await eventually(lambda: _accepted(a.submit(delay_s=60)))


async def test_a_batch_that_can_never_fit_is_refused_whole():
    async with started(URL, "[access.quotas.a]\nwaiting = 5") as service:
        a = service.a
        handle = await a.ask(requests.BatchOpen("echo", {}, keep=False, meta={}, key=""))
        await a.ask(requests.BatchRows(handle, [b"{}"] * 3))
        with pytest.raises(Forbidden, match="more than 5 rows"):
            await a.ask(requests.BatchRows(handle, [b"{}"] * 3))
        with pytest.raises(InvalidInput, match="not open"):
            await a.ask(requests.BatchSeal(handle))
        assert (await eventually(lambda: _accepted(a.upload(5)))).rows == 5


async def test_stored_bytes_count_arguments_and_results():
    config = "[access.quotas.a]\nstored_bytes = 1000"
    async with started(URL, config) as service:
        await service.a.result(await service.a.submit(arguments={"value": "x" * 450}))
    async with started(URL, config) as service:
        with pytest.raises(QuotaExceeded, match="stored_bytes"):
            await service.a.submit(arguments={"value": "x" * 200})
        await service.a.submit()


@pytest.mark.parametrize("quota", ["tokens = 10", "cost = 0.01"])
async def test_a_tenant_that_has_used_its_tokens_or_money_waits_for_the_next_period(quota):
    class Model:
        def generate(self, inputs):
            return [ModelOutput("x", input_tokens=6, output_tokens=6) for _ in inputs]

    config = f'[prices]\nm = {{input = 1000, output = 1000}}\n[access.quotas."*"]\nperiod = "day"\n{quota}'
    async with started(URL, config) as service:
        service.scheduler.add_model("m", Model())
        await service.a.result(await service.a.submit("model/m", {"prompt": "hi"}))
    async with started(URL, config) as service:
        with pytest.raises(QuotaExceeded, match=quota) as caught:
            await service.a.submit()
        assert 0 < caught.value.retry_after_s <= 86_400
        await service.b.submit()


async def test_a_spent_budget_does_not_keep_an_approval_from_its_task():
    async def refund(context: Context) -> str:
        return await context.wait_for("approve")

    async with started(URL, "[access.quotas.a]\ntokens = 0", {"refund": refund}) as service:
        task = await service.scheduler.submit("refund", tenant="a")
        with pytest.raises(QuotaExceeded, match="tokens = 0"):
            await service.a.submit()
        await service.a.ask(requests.SignalTask(decode(task.id), "approve", "yes"))
        assert await task.result() == "yes"


def test_periods_are_calendar_days_and_months():
    now = datetime(2028, 1, 31, 23, 59, tzinfo=UTC)
    assert period_of(now, "day") == (datetime(2028, 1, 31, tzinfo=UTC), datetime(2028, 2, 1, tzinfo=UTC))
    assert period_of(now, "month") == (datetime(2028, 1, 1, tzinfo=UTC), datetime(2028, 2, 1, tzinfo=UTC))
    assert period_of(datetime(2028, 2, 29, tzinfo=UTC), "month")[1] == datetime(2028, 3, 1, tzinfo=UTC)


@pytest.mark.parametrize("quota", ["running = 2", "cpu = 4", "memory_mb = 250"])
async def test_quotas_on_running_work_are_the_schedulers_limits(quota):
    async with started(URL, f'[access.quotas."*"]\n{quota}\n[access.quotas.a]\nwaiting = 9') as service:
        service.scheduler.add_handler("big", hold, resources={"cpu": 2, "memory_mb": 100})
        tasks = [await service.a.submit("big") for _ in range(3)]
        await eventually(lambda: service.a.tasks(["running"], after=tasks[0]))
        why = await service.a.why(tasks[2])
        assert "limit 'tenant:a'" in why.detail
        assert (why.cause, why.limit) == ("limit", "tenant:a")
        assert [each.id for each in await service.a.tasks(["running"])] == tasks[:2]
        assert await service.b.result(await service.b.submit(arguments={"value": 1})) == 1


async def test_no_work_gets_a_priority_above_the_tenants_highest():
    async with started(URL, "[access.quotas.a]\nmax_priority = -50") as service:
        a = service.a
        for call in (
            lambda: a.submit(priority=-49),
            lambda: a.upload(1, priority=0),
            lambda: a.run(flow(), priority=0),
            lambda: a.publish(flow(handler="echo", priority=1)),
            lambda: a.triggers.on_event("x", "echo", name="t", priority=0),
        ):
            with pytest.raises(Forbidden, match="priority"):
                await call()
        assert (await a.status(await a.submit())).priority == a.guard.max_priority == -50


def test_the_window_slides():
    windows, rate = LocalWindows(), Rate(2, 100)
    assert [windows.hit("k", rate, at) for at in (0, 70, 99, 100, 130, 170)] == [0, 0, 1, 0, 40, 0]
    assert windows.hit("other", rate, 170) == 0


async def _passed(servers, identity, count):
    found = await asyncio.gather(*(each.throttle(identity) for each in servers * count), return_exceptions=True)
    refused = [each for each in found if each is not None]
    assert all(isinstance(each, RateLimited) and 0 < each.retry_after_s <= 3600 for each in refused)
    return len(found) - len(refused)


async def test_each_credential_has_its_own_request_limit():
    async with started(URL, '[access]\nrequest_limit = "3/h"\n[access.quotas.b]\nrequest_limit = "5/h"') as service:
        identities = [Identity(subject, tenant, Role.VIEWER) for subject, tenant in ("1a", "2a", "3b")]
        assert [await _passed([service.access], each, 9) for each in identities] == [3, 3, 5]


async def test_servers_share_the_request_limit_through_redis_and_outlive_it(service, tmp_path, monkeypatch):
    if shutil.which("redis-server") is None:
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)(MISSING)
    monkeypatch.setattr("wsaios.server.access.request_limit._REDIS_TIMEOUT_S", 60)
    redis = RedisServer(tmp_path)
    redis.start()
    try:
        monkeypatch.setenv("TEST_REDIS", redis.url)
        config = AccessConfig(request_limit="7/h", redis_url_env="TEST_REDIS")
        servers = [Access(service.root.guard, {}, config) for _ in range(2)]
        assert await _passed(servers, Identity("1", "a", Role.VIEWER), 50) == 7
    finally:
        redis.stop()
    assert await _passed(servers, Identity("2", "a", Role.VIEWER), 10) == 14
    for each in servers:
        await each.close()


@pytest.mark.parametrize(
    "text, message",
    [
        ('[access]\nrequest_limit = "5/500ms"', "access.request_limit: must be whole requests"),
        ('[access]\nredis_url_env = "redis://x"', "name of an environment variable"),
        ("[access.quotas.a]\nwating = 1", "did you mean waiting"),
        ("[access.quotas.a]\nwaiting = -1", "access.quotas.a.waiting"),
        ('[access.quotas."a:b"]', "name of a tenant"),
        ('[access.jwt]\nissuer = "i"\naudience = "a"\nalgorithm = "none"', "must be one of HS256"),
        ('[access.jwt]\nissuer = "i"\naudience = "a"\nalgorithm = "RS256"\nsecret_env = "S"', "needs jwks_url"),
        ('[access.jwt]\nissuer = "i"\naudience = "a"\nalgorithm = "RS256"\njwks_url = "file:///k"', "https URL"),
    ],
)
def test_a_bad_setting_is_named(tmp_path, text, message):
    (tmp_path / "wsaios.toml").write_text(text)
    with pytest.raises(InputError, match=message):
        read_config(None, tmp_path)
