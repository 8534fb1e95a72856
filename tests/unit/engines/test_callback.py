import asyncio
import pickle
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st
from standardwebhooks import Webhook

from wsaios import Settings
from wsaios.engines.callback import MAX_POSTPONE_S, Callback, keys_of, signed
from wsaios.engines.http.errors import HttpCallFailed
from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.verdicts import RetryAfter
from wsaios.engines.private_hosts import ALL_HOSTS
from wsaios.engines.provider.classify import classify
from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.engine import Attempt

SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"  # noqa: S105  # of these tests alone
OTHER = "whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD"


@given(st.text(), st.integers(0, 1 << 33))
def test_signatures_are_those_of_the_reference_library(body: str, at_s: int) -> None:
    data = body.encode(errors="replace")
    headers = signed(keys_of(f"{SECRET} {OTHER}"), "task_1", at_s, data)
    at = datetime.fromtimestamp(at_s, UTC)
    wanted = [Webhook(secret).sign("task_1", at, data) for secret in (SECRET, OTHER)]
    assert headers["webhook-signature"].split(" ") == wanted


@pytest.mark.parametrize(
    "secret", ["private", "whsec_private", "whsec_cHJpdmF0ZQ==", SECRET[6:], f"{SECRET} whsec_", SECRET + "\x00"]
)
def test_what_is_no_secret_is_refused_without_repeating_it(secret: str) -> None:
    with pytest.raises(InvalidInput, match=r"openssl rand") as refused:
        keys_of(secret)
    assert "cHJp" not in str(refused.value)
    assert "private" not in str(refused.value)


def test_settings_do_not_show_the_secret() -> None:
    settings = Settings(callback_secret=SECRET)
    assert SECRET[6:] not in repr(settings)
    assert keys_of(settings.callback_secret or "") == keys_of(SECRET)
    assert SECRET[6:] not in repr(pickle.loads(pickle.dumps(settings)))  # made a moment ago


class Call:
    cancelled = told = False

    async def checkpoint(self) -> None:
        """Go on."""


async def always_busy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.readuntil(b"{}")
    writer.write(b"HTTP/1.1 429 Busy\r\nRetry-After: 1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
    writer.close()


async def test_a_receiver_that_is_busy_for_days_is_called_more_and_more_rarely() -> None:
    context = Context(Call(), [Attempt(1, 1, 1, 0, b"", "acme")], "call", lambda _: None, JsonWriter(100))
    server = await asyncio.start_server(always_busy, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    passed_s = 0.0
    pauses: list[float] = []
    callback = Callback(keys_of(SECRET), private=ALL_HOSTS, now_s=lambda: 1e9 + passed_s)
    while passed_s <= MAX_POSTPONE_S and len(pauses) < 200:
        with pytest.raises(RetryAfter) as put_off:
            await callback(url, "{}", 1e9, context)
        pauses.append(put_off.value.seconds)
        passed_s += pauses[-1]
    with pytest.raises(HttpCallFailed, match="status 429"):
        await callback(url, "{}", 1e9, context)
    await callback.close()
    server.close()
    assert pauses == sorted(pauses)
    assert pauses[0] >= 5
    assert len(pauses) < 120


@pytest.mark.parametrize("status", [429, 503, 529, 401, None])
async def test_a_failure_without_retry_after_follows_the_ordinary_schedule(status):
    async def answer(reader, writer):
        await reader.readuntil(b"{}")
        if status:
            writer.write(b"HTTP/1.1 %d No\r\nContent-Length: 10\r\n\r\nrate_limit" % status)
        writer.close()

    context = Context(Call(), [Attempt(1, 1, 1, 0, b"", "acme")], "call", lambda _: None, JsonWriter(100))
    callback = Callback(keys_of(SECRET), private=ALL_HOSTS)
    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        with pytest.raises(HttpCallFailed, match=f"status {status}" if status else "disconnected") as failed:
            await callback(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", "{}", 0, context)
        await callback.close()
    assert classify(failed.value) is None
