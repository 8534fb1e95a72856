"""How long a verified credential is trusted, and whose requests count together."""

import asyncio
from types import SimpleNamespace

import pytest

from tests.unit.server.access.guards import Guarded
from wsaios.config.sections.access import AccessConfig, JwtConfig
from wsaios.kernel.errors import RateLimited, Unauthenticated
from wsaios.server.access.gate import Access
from wsaios.server.access.identity import Identity, Role
from wsaios.server.access.keys import CACHE_S

ANN = Identity("ann", "a", Role.VIEWER)
NOW_S = 4_000_000_000


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(passed_s=0, monotonic=lambda: clock.passed_s, time=lambda: NOW_S + clock.passed_s)
    monkeypatch.setattr("wsaios.server.access.gate.time", clock)
    return clock


@pytest.mark.parametrize("expires_in_s, trusted_s", [(-28, 2), (600, 10)])
async def test_a_jwt_is_cached_briefly_and_never_beyond_its_expiry_and_leeway(
    clock, monkeypatch, expires_in_s, trusted_s
):
    jwt = pytest.importorskip("jwt")
    variable = "TEST_SECRET"
    monkeypatch.setenv(variable, "s" * 64)
    config = JwtConfig(issuer="login", audience="wsaios", algorithm="HS256", secret_env=variable)
    access = Access(Guarded(), {}, AccessConfig(jwt=config))
    claims = {"iss": "login", "aud": "wsaios", "sub": "ann", "tenant": "a", "role": "viewer"}
    token = jwt.encode(claims | {"exp": NOW_S + expires_in_s}, jwt.Key.load("s" * 64, "HS256"), "HS256")
    identity = await access.authenticate(token)
    assert access.trusted_until_s(token) == trusted_s
    assert access.authenticate_at_once(token, None) == identity
    clock.passed_s = trusted_s
    assert access.authenticate_at_once(token, None) is None


async def test_a_slow_check_from_before_a_revocation_admits_no_later_request(clock):
    began = asyncio.Event()
    may_finish = asyncio.Event()

    async def verify(_key):
        if began.is_set():
            raise Unauthenticated("the API key is revoked")
        began.set()
        await may_finish.wait()
        return ANN, float("inf")

    access = Guarded().access
    access.keys.verify = verify
    earlier = asyncio.create_task(access.authenticate("key"))
    await began.wait()
    clock.passed_s = CACHE_S
    may_finish.set()
    with pytest.raises(Unauthenticated):
        await access.authenticate("key")
    assert await earlier == ANN
    assert access.authenticate_at_once("key", None) is None


async def test_equal_subjects_of_two_tenants_have_separate_request_limits():
    access = Guarded(request_limit="1/h").access
    await access.throttle(ANN)
    await access.throttle(Identity("ann", "b", Role.VIEWER))
    with pytest.raises(RateLimited):
        await access.throttle(ANN)
