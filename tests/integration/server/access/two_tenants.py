"""A service in which two tenants have every kind of object, each with text that marks it as theirs."""

import json
import logging
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import httpx

from tests.integration.server.access.any_request import GOAL
from tests.integration.server.access.service import User, echo, flow, hold
from tests.polling import eventually
from wsaios import Context, ModelOutput, Scheduler
from wsaios.kernel.ids import encode
from wsaios.scheduler import requests
from wsaios.server.access.identity import Identity, Role
from wsaios.server.app import Server

ADMIN_KEY = "the-admin-key-of-two-tenants-0123456789"
CHAT = "/v1/chat/completions"
CONFIG = '[access.quotas."*"]\ncost = 100\n'


@dataclass
class Tenant:
    """`objects` has the ids or names of each kind. The first of a kind has finished, so that no read of it waits."""

    name: str
    user: User
    http: httpx.AsyncClient
    objects: dict[str, list[str]] = field(default_factory=dict)

    @property
    def text(self):
        """What its arguments, results, errors, logs and names contain."""
        return self.name[::-1]

    @property
    def marks(self):
        """All the strings that give the tenant away."""
        return {self.name, self.text, *(value for values in self.objects.values() for value in values)}

    async def send(self, method, path, **options):
        response = await self.http.request(method, path, **options)
        assert response.is_success, response.text
        return response.json()


class _Parrot:
    def generate(self, inputs):
        # The tokens of an answer to "expensive" use up the quota.
        return [ModelOutput(one.text, input_tokens=1 if one.text != "expensive" else 10**6) for one in inputs]


async def _agent(context: Context, value):
    logging.getLogger("agent").warning(value)
    context.write(value)
    return await context.call("answer", "model/parrot", {"prompt": value}, stream=True)


async def _fail(value):
    raise ValueError(value)


async def _ask_approval(context: Context, value):
    try:
        await context.wait_for(value, show=value)
    finally:
        await context.step(value, _fail, value)


def _reply(chat):
    return chat


def _new_scheduler(url):
    scheduler = Scheduler(url, grace_s=0)
    scheduler.add_model("parrot", _Parrot(), price={"input": 1000, "output": 0})
    for name, function in {"echo": echo, "hold": hold, "agent": _agent, "reply": _reply}.items():
        scheduler.add_handler(name, function)
    scheduler.add_handler("fail", _fail, max_attempts=1)
    scheduler.add_handler("ask_approval", _ask_approval, delivery="at_most_once")
    return scheduler


async def _add_tasks(tenant):
    user = tenant.user
    arguments = {"value": tenant.text}
    finished = await user.submit("agent", arguments)
    await user.result(finished)
    failed = await user.submit("fail", arguments)
    waiting = await user.submit("ask_approval", arguments, order_key=tenant.text)
    cancelled = await user.submit("ask_approval", arguments)
    paused = await user.submit("echo", arguments, delay_s=600)
    await user.pause(paused)

    async def both_wait():
        return len((await tenant.send("GET", "/api/v1/waits"))["items"]) == 2

    await eventually(both_wait)
    await user.cancel(cancelled)
    tenant.objects["task"] = [finished, failed, waiting, cancelled, paused]


async def _add_batches(tenant):
    rows = "".join(json.dumps({"text": f"{tenant.text} {number}", "right": "no"}) + "\n" for number in range(3))
    form = {"handler": "model/parrot", "prompt": "{text}", "sample": "2", "expect": "right"}
    file = {"file": (f"{tenant.text}.jsonl", rows)}
    sample = (await tenant.send("POST", "/api/v1/batches/upload", files=file, data=form))["id"]
    keyed = encode((await tenant.user.upload(1, key=tenant.text)).id, "batch")
    for batch in (sample, keyed):
        await tenant.user.wait(batch)

    body = {"model": "parrot", "messages": [{"role": "user", "content": tenant.text}]}
    line = json.dumps({"custom_id": tenant.text, "method": "POST", "url": CHAT, "body": body})
    upload = {"files": {"file": (f"{tenant.text}.jsonl", line)}, "data": {"purpose": "batch"}}
    input_file = (await tenant.send("POST", "/v1/files", **upload))["id"]
    job = {"input_file_id": input_file, "endpoint": CHAT, "completion_window": "24h"}
    openai_batch = (await tenant.send("POST", "/v1/batches", json=job))["id"]

    async def output_file():
        return (await tenant.send("GET", f"/v1/batches/{openai_batch}"))["output_file_id"]

    tenant.objects["file"] = [input_file, await eventually(output_file)]
    tenant.objects["batch"] = [sample, keyed]
    tenant.objects["openai_batch"] = [openai_batch]


async def _add_workflows_and_triggers(tenant):
    user = tenant.user
    workflow = f"{tenant.text}_flow"
    await user.publish(flow(workflow, handler="fail", foreach="[1]", args={"value": tenant.text}))
    failed = await user.run(workflow)
    await user.run_end(failed)
    waiting = await user.run(flow(workflow, wait_for={"event": tenant.text}))

    async def step_waits():
        return (await tenant.send("GET", "/api/v1/waiting-steps"))["items"]

    await eventually(step_waits)
    trigger = f"{tenant.text}_nightly"
    await user.triggers.cron("0 0 1 1 *", "fail", {"value": tenant.text}, name=trigger, tenant=tenant.name)
    await user.triggers.fire(trigger)
    goal = await user.ask(requests.AddGoal(tenant.text, None, None, None, GOAL))
    tenant.objects |= {"run": [failed, waiting], "workflow": [workflow], "trigger": [trigger], "goal": [goal["id"]]}


async def _add_chat(tenant):
    chat = tenant.user.chat("reply", f"{tenant.text}_chat")
    turn = await chat.send(tenant.text, files=[(f"{tenant.text}.pdf", f"%PDF-1.7\n{tenant.text}".encode())])
    await turn.result()
    tenant.objects |= {"chat": [chat.name], "turn": [turn.id]}


async def _spend_quota(tenant):
    await tenant.user.result(await tenant.user.submit("model/parrot", {"prompt": "expensive"}))

    async def is_reported():
        return any(item.kind == "quota" for item in await tenant.user.attention())

    await eventually(is_reported)


@asynccontextmanager
async def two_tenants(url):
    """Yield a server, its global admin and two tenants' admins."""
    Path("wsaios.toml").write_text(CONFIG)  # a small local file
    server = Server(_new_scheduler(url))

    def admin_of(name, key):
        user = User(server.gateway.access.guard(Identity(f"admin@{name}", name, Role.ADMIN)))
        headers = {"Authorization": f"Bearer {key}"}
        transport = httpx.ASGITransport(server.app)
        return Tenant(name, user, httpx.AsyncClient(transport=transport, base_url="http://service", headers=headers))

    async with server.lifespan():
        root = admin_of("default", ADMIN_KEY)
        tenants = []
        for name in ("quixotic", "zephyrine"):
            key = await root.send("POST", "/api/v1/keys", json={"tenant": name, "role": "admin", "name": name})
            tenant = admin_of(name, key["key"])
            tenant.objects |= {"tenant": [name], "key": [key["id"]]}
            for add in (_add_tasks, _add_batches, _add_workflows_and_triggers, _add_chat, _spend_quota):
                await add(tenant)
            tenants.append(tenant)
        yield server, root, tenants
