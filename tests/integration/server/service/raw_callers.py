"""A service in this process, and callers that control every byte that they send to it."""

import asyncio
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import NamedTuple

import httpx

from tests.integration.server.service.helpers import ok
from wsaios import Scheduler
from wsaios.server.app import Server
from wsaios.server.http import HttpListener
from wsaios.server.quick_path import observers, submitter

ADMIN = "the-admin-key-of-these-tests-only"


class Response(NamedTuple):
    status: int
    headers: list[tuple[str, str]]
    body: str

    @property
    def task(self):
        assert self.status == 201, self
        return json.loads(self.body)["id"]


class Connection:
    def __init__(self, reader, writer):
        self.reader = reader
        self.writer = writer

    async def response(self):
        """Read one response. Return None if the server has closed the connection."""
        try:
            head = await self.reader.readuntil(b"\r\n\r\n")
        except asyncio.IncompleteReadError, ConnectionError:
            return None
        status_line, *lines = head.decode().splitlines()[:-1]
        headers = [tuple(line.split(": ", 1)) for line in lines]
        body = await self.reader.readexactly(int(dict(headers).get("content-length", 0)))
        return Response(int(status_line.split()[1]), headers, body.decode())

    async def ask(self, data):
        self.writer.write(data)
        return await self.response()


class Service:
    """`admin` is a client that calls the app directly. `connections` are closed at the end."""

    def __init__(self, server, listener, admin):
        self.server = server
        self.listener = listener
        self.admin = admin
        self.connections = []

    async def connect(self):
        port = int(self.listener.address.rpartition(":")[2])
        connection = Connection(*await asyncio.open_connection("127.0.0.1", port))
        self.connections.append(connection)
        return connection

    async def new_key(self, tenant, role="submitter"):
        return ok(await self.admin.post("/keys", json={"tenant": tenant, "role": role}), 201)

    async def ask_together(self, requests):
        """Send each request on a connection of its own, before the server in this process reads any of them."""
        connections = [await self.connect() for _ in requests]
        for connection in connections:
            assert (await connection.ask(request(line="GET /healthz HTTP/1.1"))).status == 200
        # The kernel lists a socket that was just read before others that become readable earlier.
        await asyncio.sleep(0.01)
        for connection, data in zip(connections, requests, strict=True):
            connection.writer.write(data)
        return [await connection.response() for connection in connections]


def request(body=b"", *headers, key=ADMIN, line="POST /api/v1/tasks HTTP/1.1", chunked=False):
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    framing = f"Content-Length: {len(data)}"
    if chunked:
        framing = "Transfer-Encoding: chunked"
        data = b"".join(b"%x\r\n%b\r\n" % (len(part), part) for part in (data[:9], data[9:]) if part) + b"0\r\n\r\n"
    credential = [] if key is None else [f"Authorization: Bearer {key}"]
    return "\r\n".join([line, "Host: test", *credential, *headers, framing, "", ""]).encode() + data


def task(number, handler="echo", **options):
    return {"handler": handler, "arguments": {"number": number}, **options}


async def echo(number: int, text: str = ""):
    return number


def watch_quick_path(monkeypatch):
    """Return a list that gets the number of submissions of each turn that take the quick path."""
    # Other tests of this process may have imported a tracer.
    monkeypatch.setattr(observers, "sys", SimpleNamespace(modules={}))
    turns = []
    submit = submitter.Submitter.submit

    def counting_submit(self, submissions):
        turns.append(len(submissions))
        submit(self, submissions)

    monkeypatch.setattr(submitter.Submitter, "submit", counting_submit)
    return turns


@asynccontextmanager
async def service(folder, *, front_ends=0, middleware=None, drain_s=10, **settings):
    """Yield a `Service` whose scheduler runs. The caller enters `listener.listening()`."""
    folder.mkdir(exist_ok=True)
    scheduler = Scheduler(f"sqlite:///{folder}/work.db", grace_s=0, **settings)
    scheduler.add_handler("echo", echo)
    scheduler.add_handler("in_turn", echo, order_key="default")
    scheduler.add_handler("unchecked", echo, schema={"type": "object"})
    server = Server(scheduler)
    if middleware is not None:
        server.app.add_middleware(middleware)
    listener = HttpListener(server, "127.0.0.1", 0, None, drain_s, front_ends=front_ends)
    transport = httpx.ASGITransport(server.app)
    headers = {"authorization": f"Bearer {ADMIN}"}
    admin = httpx.AsyncClient(transport=transport, base_url="http://test/api/v1", headers=headers)
    running = Service(server, listener, admin)
    try:
        async with server.lifespan(), admin:
            yield running
    finally:
        listener.close()
        for connection in running.connections:
            connection.writer.close()
