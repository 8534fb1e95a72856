"""A real scheduler behind access control, with the SDK's operations for each identity."""

import asyncio
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec

from wsaios import Scheduler
from wsaios.config.file import read_config
from wsaios.kernel.ids import encode
from wsaios.scheduler import requests
from wsaios.sdk.chats import ChatOperations
from wsaios.sdk.embedded.responder import SchedulerResponder
from wsaios.sdk.identifiers import number_of
from wsaios.sdk.triggers import Triggers
from wsaios.server.access.gate import Access
from wsaios.server.access.identity import Identity, role_of


class User(ChatOperations):
    def __init__(self, guard):
        self.guard = guard
        self.ask = guard.ask
        self.triggers = Triggers(guard.ask)

    async def _send(self, request, /):
        return await self.ask(request)

    async def _wait(self, request, timeout_s, /):
        return await asyncio.wait_for(self.ask(request), timeout_s)

    async def result(self, task_id, *, timeout_s=30):
        return msgspec.json.decode(await self._wait(requests.ResultOf(number_of(task_id)), timeout_s))

    async def submit(self, handler="echo", arguments=None, *, token="", again=False, **options):
        payload = msgspec.json.encode(arguments or {})
        return encode(await self.ask(requests.SubmitOne(handler, payload, options, token, again)))

    async def upload(self, rows, handler="echo", key="", meta=None, **options):
        handle = await self.ask(requests.BatchOpen(handler, options, keep=False, meta=meta or {}, key=key))
        await self.ask(requests.BatchRows(handle, [b"{}"] * rows))
        return await self.ask(requests.BatchSeal(handle))

    async def run(self, workflow, **options):
        content, name = (b"", workflow) if isinstance(workflow, str) else (msgspec.json.encode(workflow), "")
        return encode(await self.ask(requests.RunStart(content, b"{}", options, "", name=name)), "run")

    async def publish(self, definition):
        return await self.ask(requests.PublishOn(msgspec.json.encode(definition), "", "someone else"))


class Service:
    def __init__(self, scheduler):
        self.scheduler = scheduler
        specs = scheduler._registry.specs  # noqa: SLF001  # as the server does
        self.access = Access(SchedulerResponder(scheduler), specs, read_config(None, Path.cwd()).access)
        self.a, self.b, self.root = self.user("a"), self.user("b"), self.user("default", "admin")

    def user(self, tenant, role="operator"):
        return User(self.access.guard(Identity(f"{role}@{tenant}", tenant, role_of(role))))


async def echo(value=None):
    return value


async def hold():
    await asyncio.Event().wait()


@asynccontextmanager
async def started(url, config="", handlers=None, **settings):
    Path("wsaios.toml").write_text(config)  # a small local file
    scheduler = Scheduler(url, grace_s=0, **settings)
    for name, handler in {"echo": echo, "hold": hold, **(handlers or {})}.items():
        scheduler.add_handler(name, handler)
    async with scheduler:
        service = Service(scheduler)
        try:
            yield service
        finally:
            await service.access.close()


def flow(name="flow", **step):
    return {"name": name, "steps": [{"id": "only", **(step or {"handler": "echo"})}]}
