"""Several servers of one model: their prompts, their slots, and what an edit of the model keeps."""

import asyncio
from contextlib import asynccontextmanager
from threading import Event, Semaphore

import httpx
import pytest

import wsaios
from tests.acceptance.model_service import Reply, chat, error
from tests.integration.inference.models.backend import loaded, question
from tests.polling import eventually
from tests.servers.wsaios_serve import ADMIN_KEY
from wsaios import Scheduler
from wsaios.config.sections.models import model_config
from wsaios.engines.provider.classify import cause_of
from wsaios.inference.endpoints.state import FAILURES_TO_OPEN
from wsaios.inference.openai.model import OpenAiModel
from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.admin.health import examine

LEDGER = "sqlite:///work.db"
QUICK = {"interval_s": 0.02, "failures": 1, "timeout_ms": 60_000}


def endpoints(*servers, **settings):
    return [{"base_url": server.url, **settings} for server in servers]


def hold_rows(server):
    """Make a server keep its rows until the returned event is set."""
    released = Event()

    def script(request):
        if "row" in str(request.body):
            released.wait(60)

    server.script = script
    return released


def drop_calls(server):
    """Make a server keep its calls, and drop one for each release of the returned semaphore."""
    drops = Semaphore(0)

    def script(_request):
        drops.acquire(timeout=60)
        return Reply(0)

    server.script = script
    return drops


@pytest.fixture
def gateway(monkeypatch):
    from wsaios.server.app import Server  # noqa: PLC0415  # slow to import

    monkeypatch.setenv("WSAIOS_API_KEY", ADMIN_KEY)

    @asynccontextmanager
    async def start(**settings):
        scheduler = Scheduler(LEDGER)
        scheduler.add_model("chat", responses_api=False, **settings)
        server = Server(scheduler)
        options = {"base_url": "http://x", "headers": {"Authorization": f"Bearer {ADMIN_KEY}"}}
        async with server.lifespan(), httpx.AsyncClient(transport=httpx.ASGITransport(server.app), **options) as http:
            yield scheduler, http

    return start


async def listed(http):
    return next(model for model in (await http.get("/api/v1/models")).json()["items"] if model["name"] == "chat")


async def until_load(http, calls, **load):
    await eventually(lambda: listed(http), lambda model: (model["endpoint_calls"], model["load"]) == (calls, load))


async def say_hello(http):
    body = {"model": "chat", "messages": [{"role": "user", "content": "hello"}]}
    (await http.post("/v1/chat/completions", json=body)).raise_for_status()


async def submit_rows(scheduler, count):
    return [await scheduler.submit("model/chat", {"prompt": f"row {row}"}, max_attempts=1) for row in range(count)]


async def test_a_conversation_stays_on_its_server_on_every_route(gateway, service, spare):
    messages = [{"role": "user", "content": "tea"}]
    routes = {"chat/completions": "messages", "responses": "input", "messages": "messages"}
    async with gateway(endpoints=endpoints(service, spare), balance="prefix") as (scheduler, http):
        for _ in range(2):
            await (await scheduler.submit("model/chat", {"messages": messages})).result()
        for route, field in routes.items():
            for stream in (False, False, True, True):
                messages += [{"role": "assistant", "content": "TEA"}, {"role": "user", "content": "more"}]
                limit = {"max_tokens": 9} if route == "messages" else {}
                body = {"model": "chat", field: messages, "stream": stream, **limit}
                (await http.post(f"/v1/{route}", json=body)).raise_for_status()
    assert (len(service.requests), len(spare.requests)) == (14, 0)


async def test_the_rows_of_a_dead_server_wait_for_slots_and_use_no_attempt(gateway, service, spare):
    drops = drop_calls(service)
    finishes = hold_rows(spare)
    async with gateway(endpoints=endpoints(service, spare, running=4), online_reserved=2) as (scheduler, http):
        tasks = await submit_rows(scheduler, 10)
        await until_load(http, [3, 3], slots=8, busy=6, waiting=4)
        # A row that is dispatched just before the circuit opens keeps its slot, and runs on the other server.
        # So let the row that follows each early failure arrive before the next failure.
        for failures in range(1, FAILURES_TO_OPEN):
            drops.release()
            await eventually(lambda sent=3 + failures: len(service.requests) == sent)
        drops.release(10)
        await until_load(http, [0, 3], slots=4, busy=3, waiting=7)
        finishes.set()
        assert [await task.result() for task in tasks] == [f"ROW {row}" for row in range(10)]
    assert len(spare.requests) == 10


async def test_the_calls_at_a_frozen_server_take_no_slot_of_the_other(gateway, service, spare, monkeypatch):
    monkeypatch.setattr("wsaios.sdk.admin.health.downloaded", list)
    releases = [hold_rows(service), hold_rows(spare)]
    settings = {"endpoints": endpoints(service, spare, running=4), "online_reserved": 2, "health": QUICK}
    async with gateway(**settings) as (scheduler, http):
        await submit_rows(scheduler, 20)
        await until_load(http, [3, 3], slots=8, busy=6, waiting=14)
        service.status = 503
        await until_load(http, [3, 3], slots=7, busy=6, waiting=14)
        await say_hello(http)
        report = await asyncio.to_thread(examine, LEDGER)
        assert [hint.what for hint in report.hints] == [f"model/chat: the endpoint {service.url} is down"]
        service.status = 200
        await until_load(http, [3, 3], slots=8, busy=6, waiting=14)
        for released in releases:
            released.set()


async def test_the_list_of_models_has_the_share_of_cached_tokens(gateway, service):
    usage = {"prompt_tokens": 100, "completion_tokens": 1, "prompt_tokens_details": {"cached_tokens": 75}}
    service.script = lambda _: Reply(200, chat("hi").body | {"usage": usage})
    async with gateway(base_url=service.url) as (_, http):
        assert (await listed(http))["cached_share"] is None
        await say_hello(http)
        await eventually(lambda: listed(http), lambda model: model["cached_share"] == 0.75)


def edited(old, **options):
    model = OpenAiModel("small", model_config("", options), lambda *_, **__: None, cause_of)
    model.inherit(old)
    return model


async def test_an_edit_keeps_the_calls_and_the_prefixes_of_a_server(service, spare):
    released = hold_rows(service)
    async with loaded(endpoints=endpoints(service, spare), balance="prefix") as old:
        call = asyncio.create_task(old.generate([question("row")]))
        await eventually(lambda: service.requests)
        new = edited(old, endpoints=endpoints(spare, service), balance="prefix")
        assert new.calls_in_flight() == [0, 1]
        released.set()
        await call
    assert new.calls_in_flight() == [0, 0]
    await new.load()
    await new.generate([question("row")])
    await new.unload()
    assert (len(service.requests), len(spare.requests)) == (2, 0)


async def test_an_edit_keeps_the_health_of_a_server_unless_it_may_repair_it(service, spare):
    service.status = 503
    async with loaded(endpoints=endpoints(service, spare), health=QUICK) as old:
        await eventually(old.health, lambda health: health == ["unhealthy", "healthy"])
        settings = {"endpoints": endpoints(spare, service, running=4), "health": QUICK}
        assert edited(old, **settings).health() == ["healthy", "unhealthy"]
        assert edited(old, **settings).resumes_checks
        for repair in ({"api_key_env": "OTHER"}, {"health": {"check": "none"}}, {"timeout_s": 900}):
            assert edited(old, **settings | repair).health() == ["unchecked", "unchecked"]


async def test_an_edit_that_repairs_the_requests_brings_them_back_from_the_standby(service, spare):
    service.script = lambda request: error(500, "bad grammar") if "grammar" in request.body else None
    settings = {"endpoints": endpoints(service) + endpoints(spare, weight=0), "health": {"check": "none"}}
    async with loaded(**settings, params={"grammar": "("}) as old:
        await old.generate([question(grammar="(")] * 6)
        assert edited(old, **settings, params={"grammar": "("}, running=8).health()[0] == "unhealthy"
        repaired = edited(old, **settings)
    spare.requests.clear()
    await repaired.load()
    await repaired.generate([question()] * 3)
    await repaired.unload()
    assert not spare.requests


async def test_balancing_by_prefix_warns_if_the_weights_leave_it_no_choice(service, spare):
    warnings = []
    async with loaded(warnings.append, endpoints=endpoints(service, weight=3) + endpoints(spare), balance="prefix"):
        assert "has no effect" in warnings[0]


@pytest.mark.parametrize(
    "settings, message",
    [
        ({"balance": "cache"}, "one of least_connections, prefix"),
        ({"balance": "prefix", "backend": "transformers"}, "applies only to"),
        ({"endpoints": [{"base_url": "http://a", "running": 4}, {"base_url": "http://b"}]}, "all with a weight"),
    ],
)
def test_settings_that_cannot_take_effect_are_refused(settings, message):
    with pytest.raises(InvalidInput, match=message):
        model_config("", settings)


def test_the_settings_buy_no_answer_again(service, spare, tmp_path):
    for balance, slots in (("", ""), ('balance = "prefix"', ", running = 4")):
        servers = ", ".join(f'{{ base_url = "{server.url}"{slots} }}' for server in (service, spare))
        (tmp_path / "wsaios.toml").write_text(f"[models.chat]\n{balance}\nendpoints = [{servers}]")
        wsaios.map([{"text": "tea"}, {"text": "milk"}], model="chat", prompt="{text}", ledger=LEDGER, quiet=True)
    assert len(service.requests) + len(spare.requests) == 2
