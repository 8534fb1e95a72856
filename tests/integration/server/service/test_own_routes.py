"""Built-in routes come before a program's own, and one that they hide stops the server from starting."""

from contextlib import asynccontextmanager

import httpx
import pytest
from fastapi import APIRouter, FastAPI
from starlette.endpoints import HTTPEndpoint
from starlette.responses import JSONResponse

from tests.servers.wsaios_serve import ADMIN_KEY
from wsaios import Scheduler
from wsaios.kernel.errors import InvalidInput
from wsaios.server.app import Server
from wsaios.server.root_path import serve_under


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setenv("WSAIOS_API_KEY", ADMIN_KEY)
    return Server(Scheduler("sqlite:///:memory:"))


@pytest.fixture
def app(server):
    return server.app


@asynccontextmanager
async def started(server):
    transport = httpx.ASGITransport(server.app)
    async with server.lifespan(), httpx.AsyncClient(transport=transport, base_url="http://test") as client:
        yield client


async def refusal(server):
    with pytest.raises(InvalidInput, match="give your own route another path") as raised:
        async with server.lifespan():
            pass
    return str(raised.value)


async def own_answer():
    return "own"


@pytest.mark.parametrize("added_as", ["route", "router", "mount", "host"])
async def test_an_own_route_with_a_built_in_method_and_path_is_refused(server, app, added_as):
    own = APIRouter()
    own.post("/rerank")(own_answer)
    if added_as == "route":
        app.post("/v2/rerank")(own_answer)
    elif added_as == "router":
        app.include_router(own, prefix="/v2")
    elif added_as == "mount":
        app.mount("/v2", own)
    else:
        site = FastAPI()
        site.mount("/v2", own)
        app.host("test", site)
    assert "answers POST /v2/rerank;" in await refusal(server)


async def test_every_built_in_route_is_named_whatever_its_parameters_are_called(server, app):
    own = [
        (method, route.path.replace("{", "{own_"))
        for route in app.routes
        for method in getattr(route, "methods", set()) - {"HEAD"}
    ]
    for method, path in own:
        app.add_api_route(path, own_answer, methods=[method])
    assert ", ".join(map(" ".join, own)) in await refusal(server)


async def test_a_narrower_route_that_could_never_answer_is_refused(server, app):
    app.patch("/api/v1/goals/mine")(own_answer)
    assert "PATCH /api/v1/goals/mine" in await refusal(server)


@pytest.mark.parametrize("path", ["/ui/report", "/ui/{rest:path}", "/docs/static/logo.png"])
async def test_a_route_below_a_built_in_mount_is_refused(server, app, path):
    app.post(path)(own_answer)
    assert f"answers POST {path};" in await refusal(server)


async def test_an_endpoint_class_is_refused_only_for_the_methods_that_it_has(server, app):
    class Own(HTTPEndpoint):
        async def post(self, _request):
            return JSONResponse("own")

    app.add_route("/v1/rerank", Own)
    app.add_route("/api/v1/rules", Own)
    assert "answers POST /v1/rerank;" in await refusal(server)


async def test_an_own_route_for_another_method_answers_beside_the_built_in_one(server, app):
    app.get("/v2/rerank")(own_answer)
    app.router.add_websocket_route("/v2/rerank", own_answer)
    async with started(server) as client:
        assert (await client.get("/v2/rerank")).json() == "own"
        assert (await client.post("/v2/rerank")).status_code == 401


@pytest.mark.parametrize(
    "add",
    [lambda app, own: app.include_router(own.router), lambda app, own: app.mount("/", own)],
    ids=["router", "mount"],
)
async def test_catch_all_routes_get_only_the_other_paths(server, app, add):
    own = FastAPI()
    for path in ("/api/v1/{name}", "/api/v1/tasks/{rest:path}", "/{rest:path}"):
        own.api_route(path, methods=["GET", "POST"], include_in_schema=False)(own_answer)
    add(app, own)
    async with started(server) as client:
        for method, path in (("GET", "/api/v1/rules"), ("GET", "/api/v1/tasks/1"), ("POST", "/v2/rerank")):
            assert (await client.request(method, path)).status_code == 401
        for path in ("/about", "/api/v1/mine"):
            assert (await client.get(path)).json() == "own"


async def test_a_route_that_is_added_after_the_start_stays_hidden_and_is_logged(server, app, capsys):
    async with started(server) as client:
        app.get("/api/v1/rules", operation_id="own")(own_answer)
        assert [(await client.get("/api/v1/rules")).status_code for _ in range(2)] == [401, 401]
    assert capsys.readouterr().err.count("a built-in route answers GET /api/v1/rules") == 1
    assert app.openapi()["paths"]["/api/v1/rules"]["get"]["operationId"] != "own"


async def test_a_proxy_may_keep_or_remove_the_prefix_v2(server, app):
    serve_under(app, "/v2")
    async with started(server) as client:
        assert [(await client.get(path)).status_code for path in ("/v2/healthz", "/healthz")] == [200, 200]


async def test_the_app_may_be_mounted_on_itself(server, app):
    app.mount("/jobs", app)
    async with started(server) as client:
        assert [(await client.get(path)).status_code for path in ("/jobs/healthz", "/healthz")] == [200, 200]


async def test_a_mounted_app_of_another_framework_may_have_any_attribute_named_routes(server, app):
    other_app = JSONResponse("own")
    other_app.routes = object()
    app.mount("/other", other_app)
    async with started(server) as client:
        assert (await client.get("/other/page")).json() == "own"
