"""The program that fills a fixture ledger through the service. It prints its keys and ids as JSON. Argument: URL."""

import asyncio
import json
import os
import signal
import socket
import sys
import threading

import httpx

from wsaios import ModelOutput, Scheduler, Settings
from wsaios.server.app import Server

ADMIN_KEY = "the-admin-key-of-the-stored-ledgers-0123"
LIFETIME_S = 50 * 365 * 86_400  # nothing may expire, however old the fixture gets
CHAT = "/v1/chat/completions"


class Shout:
    """A model that answers in upper case, and hangs from the fourth line of the unfinished batch on."""

    def __init__(self):
        self.hanging = threading.Event()

    def generate(self, inputs):
        (prompt,) = (each.text for each in inputs)
        if prompt == "open 3":
            self.hanging.set()
            threading.Event().wait()
        return [ModelOutput(prompt.upper(), input_tokens=3, output_tokens=2)]


def extend_lifetimes():
    """Replace the lifetimes of files and batches, which no setting controls. The stored format stays the same."""
    for name, module in list(sys.modules.items()):
        if name.startswith("wsaios.") and ".openai" in name:
            if hasattr(module, "KEPT_S"):
                module.KEPT_S = LIFETIME_S
            if hasattr(module, "MAX_WINDOW_S"):
                module._seconds = lambda _window: LIFETIME_S  # noqa: SLF001


def caller(app, key):
    """Return a function that sends a request with this key, and returns the JSON of the response."""
    headers = {"Authorization": f"Bearer {key}"}
    http = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://service", headers=headers)

    async def call(method, path, **options):
        response = await http.request(method, path, **options)
        assert response.is_success, response.text
        return response.json() if response.content else None

    return call


async def until(call, path, condition):
    while not condition(await call("GET", path)):  # noqa: ASYNC110  # the API has no signal for these states
        await asyncio.sleep(0.02)


async def add_keys(admin):
    wanted = {
        "acme": {"tenant": "acme", "role": "operator"},
        "viewer": {"tenant": "acme", "role": "viewer", "expires_in_s": 10**9},
        "revoked": {"tenant": "acme", "role": "submitter"},
        "other": {"tenant": "other", "role": "submitter"},
    }
    keys = {name: await admin("POST", "/api/v1/keys", json=body | {"name": name}) for name, body in wanted.items()}
    await admin("DELETE", f"/api/v1/keys/{keys['revoked']['id']}")
    return {name: each["key"] for name, each in keys.items()} | {"admin": ADMIN_KEY}


async def upload(call, name, content, purpose):
    return (await call("POST", "/v1/files", files={"file": (name, content)}, data={"purpose": purpose}))["id"]


async def add_batch(call, word, length):
    bodies = ({"model": "shout", "messages": [{"role": "user", "content": f"{word} {n}"}]} for n in range(length))
    lines = [{"custom_id": f"line-{n}", "method": "POST", "url": CHAT, "body": body} for n, body in enumerate(bodies)]
    file = await upload(call, f"{word}.jsonl", "".join(f"{json.dumps(line)}\n" for line in lines).encode(), "batch")
    batch = {"input_file_id": file, "endpoint": CHAT, "completion_window": "24h", "metadata": {"word": word}}
    return (await call("POST", "/v1/batches", json=batch))["id"]


async def add_state_and_goal(admin, acme):
    for rank in (9, 5):
        await admin("PUT", "/api/v1/state/site.rank", json={"value": rank})
    strategy = {"actions": ["write"], "params": {"length": {"low": 1, "high": 8}}}
    body = {"desc": "Write more", "metric": "result.words", "target": 100, "strategies": [strategy], "cadence_s": 0.01}
    goal = (await acme("POST", "/api/v1/goals", json=body))["id"]
    await until(acme, f"/api/v1/goals/{goal}/cycles", lambda page: len(page["items"]) >= 3)
    await acme("POST", f"/api/v1/goals/{goal}/pause")
    await until(acme, f"/api/v1/goals/{goal}/cycles", lambda page: page["items"][0]["ended_us"])
    return goal


async def fill_and_crash(url):
    scheduler, model = Scheduler(url, settings=Settings(retention_s=LIFETIME_S, lease_s=1)), Shout()
    scheduler.add_model("shout", model, batch_size=1, running=1, price={"input": 1000, "output": 2000})
    scheduler.add_handler("write", lambda length: {"words": length})
    server = Server(scheduler)
    extend_lifetimes()
    async with server.lifespan():
        admin = caller(server.app, ADMIN_KEY)
        keys = await add_keys(admin)
        acme = caller(server.app, keys["acme"])
        ids = {
            "keys": keys,
            "goal": await add_state_and_goal(admin, acme),
            "file": await upload(acme, "notes.bin", bytes(range(256)), "user_data"),
            "finished_batch": await add_batch(acme, "done", 2),
        }
        await until(acme, f"/v1/batches/{ids['finished_batch']}", lambda batch: batch["status"] == "completed")
        ids["open_batch"] = await add_batch(acme, "open", 6)
        await until(acme, f"/v1/batches/{ids['open_batch']}", lambda batch: batch["request_counts"]["completed"] == 3)
        await asyncio.to_thread(model.hanging.wait)
        await scheduler.flush()
        ids["cycles"] = (await acme("GET", f"/api/v1/goals/{ids['goal']}/cycles"))["items"]
        print(json.dumps(ids), flush=True)
        os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    socket.gethostname = lambda: "example-host"  # a ledger records its owner's host
    os.environ["WSAIOS_API_KEY"] = ADMIN_KEY
    asyncio.run(fill_and_crash(sys.argv[1]))
