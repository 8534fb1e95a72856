"""The built-in /v2/rerank leaves a user's own routes and prefix under /v2 as they are."""

import httpx
import pytest
from fastapi import APIRouter, FastAPI, HTTPException

from tests.servers.wsaios_serve import ADMIN_KEY
from wsaios import Scheduler
from wsaios.server.app import Server
from wsaios.server.root_path import serve_under


@pytest.fixture
async def app(monkeypatch):
    monkeypatch.setenv("WSAIOS_API_KEY", ADMIN_KEY)
    server = Server(Scheduler("sqlite:///:memory:"))
    async with server.lifespan():
        yield server.app


@pytest.fixture
async def client(app):
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://test") as client:
        yield client


async def own_rerank():
    return "own"


@pytest.mark.parametrize("added_as", ["route", "router", "mount", "host"])
async def test_an_own_route_answers_in_place_of_the_built_in_one(app, client, added_as):
    own = APIRouter()
    own.post("/rerank")(own_rerank)
    if added_as == "route":
        app.post("/v2/rerank")(own_rerank)
    elif added_as == "router":
        app.include_router(own, prefix="/v2")
    elif added_as == "mount":
        app.mount("/v2", own)
    else:
        site = FastAPI()
        site.mount("/v2", own)
        app.host("test", site)
    await client.post("http://other/v2/rerank")
    assert (await client.post("/v2/rerank")).json() == "own"


async def test_an_own_route_keeps_its_errors_and_its_description(app, client):
    @app.post("/v2/rerank", operation_id="own")
    async def refuse():
        raise HTTPException(400, "no documents")

    assert (await client.post("/v2/rerank")).json()["detail"] == "no documents"
    assert app.openapi()["paths"]["/v2/rerank"]["post"]["operationId"] == "own"


async def test_an_own_route_for_another_method_leaves_the_built_in_one(app, client):
    app.get("/v2/rerank")(own_rerank)
    assert (await client.get("/v2/rerank")).json() == "own"
    assert (await client.post("/v2/rerank")).status_code == 401


async def test_a_proxy_may_keep_or_remove_the_prefix_v2(app, client):
    serve_under(app, "/v2")
    assert [(await client.get(path)).status_code for path in ("/v2/healthz", "/healthz")] == [200, 200]
