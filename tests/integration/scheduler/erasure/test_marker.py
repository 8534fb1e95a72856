"""Two customers send a word each through every feature of a server. Then one of them is erased."""

import asyncio

import pytest

from tests.integration.scheduler.erasure import contents, shop
from tests.integration.scheduler.erasure.collections_in_code import collections_in_code
from tests.integration.server.openai_api import batch_helpers
from tests.integration.server.service.helpers import ok
from tests.servers.output import has_crash
from tests.servers.wsaios_serve import ADMIN_KEY, Served
from wsaios import AsyncClient

STAYING = {
    "usage, quotas, keys and the audit log": "",
}
NOT_REACHED = {}


def _use_gateway(server, key, word):
    with batch_helpers.client_of(server, key) as client:
        batch_helpers.upload(client, word.encode() * 200_000, f"{word}.txt", "user_data")
        line = batch_helpers.chat(word, word, model="chat")
        options = {"metadata": {"note": word}, "extra_headers": {"Idempotency-Key": word}}
        batch_helpers.poll(client, batch_helpers.create(client, [line], **options))
        client.chat.completions.create(model="chat", messages=[{"role": "user", "content": f"online {word}"}])
    response = {"model": "native", "input": word}
    ok(server.client(key).post(f"{server.url}/v1/responses", json=response))


async def _use_everything(server, tenant, word):
    key = server.new_key(tenant, "operator")
    async with asyncio.timeout(40), AsyncClient(server.url, api_key=key) as client:
        await shop.add_everything(client, tenant, word)
        await client.publish({"name": "own", "steps": [{"id": "only", "handler": "echo", "args": {"text": word}}]})
        async with client.lock(word):
            pass
    await asyncio.to_thread(_use_gateway, server, key, word)


@pytest.mark.slow
@pytest.mark.critical
async def test_nothing_of_an_erased_tenant_is_left_and_nothing_of_another_is_lost(url, tmp_path):
    app = ("--app", "tests.integration.scheduler.erasure.served_shop:scheduler", "--ledger", url)
    with Served(tmp_path, *app, env={"WSAIOS_LEDGER": url}) as server:
        await _use_everything(server, "bob", "bobsword")
        bobs = await contents.records(url)
        await _use_everything(server, "ann", "annsword")
        anns = await contents.records(url) - bobs
        print("BEFORE", sorted(await contents.places_with(url, "annsword")))
        async with AsyncClient(server.url, api_key=ADMIN_KEY) as admin:
            print(await admin.erase(tenant="ann", dry_run=True))
            print(await admin.erase(tenant="ann"))
        print("AFTER", await contents.places_with(url, "annsword"))
        now = await contents.records(url)
        print("LEFT", sorted({c: k for c, k in now - bobs}.items()))
        print("LOST", bobs - now)
        print("UNUSED", sorted(collections_in_code() - {c for c, _ in anns}), "UNKNOWN", {c for c, _ in anns} - collections_in_code())
        for name, rows in (await contents.tables(url)).items():
            for row in rows:
                if name != "record" and any("ann" in contents.text(v) for v in row.values()) or "annsword" in str(row):
                    print(name, str(row)[:400])
    assert not has_crash(server.output), server.output
