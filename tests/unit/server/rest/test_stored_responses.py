"""A repeated request gets the stored result, and never makes its change a second time."""

import asyncio
import time
from types import SimpleNamespace

import pytest
from starlette.exceptions import HTTPException
from starlette.requests import Request

from wsaios.kernel.errors import Forbidden, Unacknowledged
from wsaios.server.rest.stored_responses import REPLAYED, once


class Service:
    """Stands in for the records, and counts the changes."""

    def __init__(self):
        self.records = {}
        self.changes = 0

    async def get(self, key):
        return self.records.get(key)

    async def put(self, key, value, expires_us):
        assert expires_us / 1e6 - time.time() == pytest.approx(86_400, abs=600)
        self.records[key] = value

    async def write(self, delete):
        for key in delete:
            del self.records[key]

    async def send(self, *, key=b"k", tenant="acme", path="/a", query=b"", body=None, error=None):
        async def change():
            await asyncio.sleep(0)
            if error:
                raise error
            self.changes += 1
            return self.changes

        headers = [(b"idempotency-key", key)] if key else []
        request = Request({"type": "http", "method": "POST", "path": path, "query_string": query, "headers": headers})
        identity = SimpleNamespace(tenant=tenant)
        call = SimpleNamespace(request=request, identity=identity, gateway=SimpleNamespace(responses=self), headers={})
        return await once(call, body, int, change), call.headers


async def test_simultaneous_requests_make_one_change():
    service = Service()
    assert await asyncio.gather(service.send(), service.send()) == [(1, {}), (1, REPLAYED)]


@pytest.mark.parametrize("other", [{"key": b"2"}, {"tenant": "b"}, {"path": "/b"}, {"query": b"a=1"}, {"body": 1}])
async def test_another_request_makes_its_own_change(other):
    service = Service()
    await service.send()
    assert await service.send(**other) == (2, {})


async def test_nothing_is_stored_without_a_key():
    service = Service()
    assert (await service.send(key=None), service.records) == ((1, {}), {})


async def test_a_refused_request_can_be_sent_again():
    service = Service()
    with pytest.raises(Forbidden):
        await service.send(error=Forbidden("no"))
    assert await service.send() == (1, {})


async def test_a_request_that_may_have_taken_effect_is_not_repeated():
    service = Service()
    with pytest.raises(Unacknowledged):
        await service.send(error=Unacknowledged("the server stopped"))
    with pytest.raises(HTTPException) as refusal:
        await service.send()
    assert (refusal.value.status_code, refusal.value.headers, service.changes) == (409, REPLAYED, 0)
