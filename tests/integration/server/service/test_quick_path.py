"""The quick path keeps the order of arrival, and acknowledges nothing before its commit."""

import asyncio
import gc
import json
import socket
import struct
import threading
import weakref
from functools import partial
from types import ModuleType

import pytest

from tests.integration.server.service.helpers import ok
from tests.integration.server.service.raw_callers import ADMIN, request, service, task, watch_quick_path
from tests.polling import eventually
from wsaios.kernel.errors import Fenced, LedgerUnavailable
from wsaios.kernel.ports.events import SubmitGroup
from wsaios.ledger.sqlite.ledger import SqliteLedger
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.submit import Limits
from wsaios.server import http_connections, slow_clients
from wsaios.server.access import gate
from wsaios.server.quick_path import observers
from wsaios.server.quick_path.protocol import QuickProtocol

BODY_WAIT = "wsaios.server.quick_path.protocol._BODY_WAIT_S"
FRONT_ENDS = [0, pytest.param(1, marks=pytest.mark.slow)]


@pytest.fixture(autouse=True)
def quick_turns(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("WSAIOS_API_KEY", ADMIN)
    return watch_quick_path(monkeypatch)


@pytest.fixture
def group_sizes(monkeypatch):
    """The number of tasks in each group that has reached the scheduler's loop."""
    sizes = []
    post = Loop.post

    def counting_post(self, event, *counts):
        if isinstance(event, SubmitGroup):
            sizes.append(len(event.tasks))
        post(self, event, *counts)

    monkeypatch.setattr(Loop, "post", counting_post)
    return sizes


class HeldCommits:
    """Holds each commit with new tasks until `release`."""

    def __init__(self, monkeypatch):
        self.has_begun = False
        self._released = threading.Event()
        self._error = None
        prepare = SqliteLedger.prepare

        def prepare_held(ledger, commit):
            write = prepare(ledger, commit)
            return partial(self._write_when_released, write) if commit.payloads else write

        monkeypatch.setattr(SqliteLedger, "prepare", prepare_held)

    def _write_when_released(self, write):
        self.has_begun = True
        self._released.wait(60)
        if self._error is not None:
            raise self._error
        return write()

    def release(self, error=None):
        self._error = error
        self._released.set()


async def send_until_held(running, commits, quick_turns, count=4):
    """Send submissions, and return the futures of their responses once the commit of the first has begun."""
    connections = [await running.connect() for _ in range(count)]
    asking = [asyncio.ensure_future(connection.ask(request(task(1)))) for connection in connections]
    await eventually(lambda: commits.has_begun and sum(quick_turns) == count)
    return asking


async def stored_tasks(running):
    return ok(await running.admin.get("/tasks"))["items"]


async def test_the_submissions_of_one_turn_are_one_event_and_a_bad_one_fails_alone(tmp_path, group_sizes, monkeypatch):
    monkeypatch.setattr(gate, "CACHE_S", 3600)
    async with service(tmp_path) as running, running.listener.listening():
        keys = [(await running.new_key(tenant))["key"] for tenant in "ab"]
        await running.ask_together([request(task("one"), key=key) for key in keys])
        valid = [request(task(number, priority=number % 3), key=keys[number % 2]) for number in range(12)]
        invalid = [request(task("one")), request(task(1, "unknown")), request(task(1), key=None)]
        responses = await running.ask_together(valid[:6] + invalid + valid[6:])
        assert [response.status for response in responses] == [201] * 6 + [422, 422, 401] + [201] * 6
        assert group_sizes == [12]
        for number, response in enumerate(responses[:6] + responses[9:]):
            status = ok(await running.admin.get(f"/tasks/{response.task}?wait=60"))
            assert (status["result"], status["priority"], status["tenant"]) == (number, number % 3, "ab"[number % 2])


async def test_a_conflicting_idempotency_key_fails_alone(tmp_path, group_sizes):
    async with service(tmp_path) as running, running.listener.listening():
        calls = [("one", 1), ("one", 2), ("one", 1), ("two", 2)]
        requests = [request(task(number), f"Idempotency-Key: {key}") for key, number in calls]
        first, conflict, repeated, other = await running.ask_together(requests)
        assert conflict.status == 409
        assert first.task == repeated.task != other.task
        assert group_sizes == [4]


@pytest.mark.parametrize("is_verified", [True, False], ids=["known key", "key that is verified first"])
async def test_tasks_keep_the_order_in_which_they_arrived(tmp_path, is_verified):
    options = [{}, {"order_key": "one"}, {"priority": 5}, {}, {"handler": "in_turn"}, {"delay_s": 1}]
    async with service(tmp_path) as running, running.listener.listening():
        key = ADMIN if is_verified else (await running.new_key("a"))["key"]
        responses = await running.ask_together([request(task(1) | chosen, key=key) for chosen in options * 3])
    ids = [response.task for response in responses]
    assert ids == sorted(set(ids))


async def test_a_failed_verification_does_not_fail_the_submissions_that_arrived_during_it(
    tmp_path, monkeypatch, quick_turns
):
    async with service(tmp_path) as running, running.listener.listening():
        key = (await running.new_key("a"))["key"]
        keys = running.server.gateway.access.keys
        has_begun = asyncio.Event()
        may_fail = asyncio.Event()

        async def fail_once(_credential):
            monkeypatch.delattr(keys, "verify")
            has_begun.set()
            await may_fail.wait()
            raise LedgerUnavailable("work.db", "no answer")

        monkeypatch.setattr(keys, "verify", fail_once)
        connections = [await running.connect() for _ in range(2)]
        early = asyncio.ensure_future(connections[0].ask(request(task(1), key=key)))
        await has_begun.wait()
        late = asyncio.ensure_future(connections[1].ask(request(task(2), key=key)))
        await eventually(lambda: sum(quick_turns) == 2)
        may_fail.set()
        assert [(await early).status, (await late).status] == [503, 201]


@pytest.mark.parametrize("limits", [Limits(pending_rows=3), Limits(pending_bytes=3 * len('{"number":1}'))])
async def test_a_group_stays_within_the_limits_on_pending_work(tmp_path, limits):
    async with service(tmp_path, limits=limits) as running, running.listener.listening():
        requests = [request(task(1), *[f"Idempotency-Key: {number}"] * (number % 2)) for number in range(5)]
        assert [response.status for response in await running.ask_together(requests)] == [201] * 3 + [429] * 2


async def test_arguments_over_the_size_limit_are_refused_in_a_group_too(tmp_path):
    async with service(tmp_path, limits=Limits(payload_bytes=20)) as running, running.listener.listening():
        responses = await running.ask_together([request(task(number)) for number in (1, 10**15, 2)])
        assert [response.status for response in responses] == [201, 422, 201]


@pytest.mark.parametrize("front_ends", FRONT_ENDS)
@pytest.mark.parametrize("error", [LedgerUnavailable("work.db", "the disk is full"), Fenced("work.db", 1)], ids=type)
async def test_a_failed_commit_acknowledges_nothing(tmp_path, monkeypatch, quick_turns, front_ends, error):
    commits = HeldCommits(monkeypatch)
    async with service(tmp_path, front_ends=front_ends) as running, running.listener.listening():
        (asking,) = await send_until_held(running, commits, quick_turns, count=1)
        commits.release(error)
        response = await asking
    assert response.status == 503
    assert json.loads(response.body)["type"].endswith("Unacknowledged")
    async with service(tmp_path) as running:
        assert await stored_tasks(running) == []


@pytest.mark.parametrize("front_ends", FRONT_ENDS)
async def test_a_drain_waits_for_the_commit(tmp_path, monkeypatch, quick_turns, front_ends):
    commits = HeldCommits(monkeypatch)
    async with service(tmp_path, front_ends=front_ends, drain_s=60) as running:

        async def release_during_the_drain(idle):
            assert await idle.response() is None
            assert not any(response.done() for response in asking)
            commits.release()

        async with running.listener.listening():
            idle = await running.connect()
            asking = await send_until_held(running, commits, quick_turns)
            releasing = asyncio.ensure_future(release_during_the_drain(idle))
        await releasing
        responses = await asyncio.gather(*asking)
        assert all(("connection", "close") in response.headers for response in responses)
        assert {response.task for response in responses} == {task["id"] for task in await stored_tasks(running)}


@pytest.mark.parametrize("front_ends", FRONT_ENDS)
async def test_a_commit_that_outlasts_the_drain_is_not_acknowledged(tmp_path, monkeypatch, quick_turns, front_ends):
    commits = HeldCommits(monkeypatch)
    async with service(tmp_path, front_ends=front_ends, drain_s=0) as running:
        async with running.listener.listening():
            asking = await send_until_held(running, commits, quick_turns)
        commits.release()
        for response in await asyncio.gather(*asking):
            assert response.status == 503
            assert json.loads(response.body)["type"].endswith("Unacknowledged")


async def test_the_answer_for_a_caller_that_has_left_reaches_no_other(tmp_path, monkeypatch, quick_turns):
    commits = HeldCommits(monkeypatch)
    async with service(tmp_path) as running, running.listener.listening():
        (asking,) = await send_until_held(running, commits, quick_turns, count=1)
        running.connections[0].writer.close()
        assert await asking is None
        later = await running.connect()
        later.writer.write(request(task(2)))
        await eventually(lambda: sum(quick_turns) == 2)
        commits.release()
        assert ok(await running.admin.get(f"/tasks/{(await later.response()).task}?wait=60"))["result"] == 2
        assert (await later.ask(request(line="GET /healthz HTTP/1.1"))).status == 200
        assert not any(running.server.gateway.body_bytes.values())


async def test_a_connection_is_closed_when_idle_but_not_while_it_waits(tmp_path, monkeypatch, quick_turns):
    monkeypatch.setattr(http_connections, "_KEEP_ALIVE_S", 0.2)
    async with service(tmp_path) as running, running.listener.listening():
        connection = await running.connect()
        wait_for_next_request = QuickProtocol.wait_for_next_request

        # Under load, a caller that first reads the response could be later than the timer.
        def send_next_request_at_once(protocol):
            monkeypatch.setattr(QuickProtocol, "wait_for_next_request", wait_for_next_request)
            wait_for_next_request(protocol)
            connection.writer.write(request(task(2)))

        monkeypatch.setattr(QuickProtocol, "wait_for_next_request", send_next_request_at_once)
        assert (await connection.ask(request(task(1)))).status == 201
        commits = HeldCommits(monkeypatch)
        await asyncio.sleep(0.3)
        commits.release()
        assert (await connection.response()).status == 201
        assert await connection.response() is None
    assert quick_turns == [1, 1]


@pytest.fixture
def readers(monkeypatch):
    """Weak references to the server's connections, one for each request whose headers have arrived."""
    references = []
    on_headers_complete = QuickProtocol.on_headers_complete

    def note_connection(protocol):
        references.append(weakref.ref(protocol))
        on_headers_complete(protocol)

    monkeypatch.setattr(QuickProtocol, "on_headers_complete", note_connection)
    monkeypatch.setattr(BODY_WAIT, 3600)
    return references


async def send_headers(running, readers, data):
    """Send a request's headers, and return the connection and the body once the server has read them."""
    head, separator, body = data.partition(b"\r\n\r\n")
    connection = await running.connect()
    connection.writer.write(head + separator)
    await eventually(lambda: readers)
    return connection, body


@pytest.mark.parametrize("headers", [[], ["Connection: Upgrade", "Upgrade: h2c"]], ids=["Python", "Java"])
async def test_a_body_that_follows_its_headers_is_quick(tmp_path, readers, quick_turns, headers):
    async with service(tmp_path) as running, running.listener.listening():
        connection, body = await send_headers(running, readers, request(task(1), *headers))
        assert (await connection.ask(body)).status == 201
    assert quick_turns == [1]


async def test_a_late_body_takes_the_ordinary_route_without_the_limit_on_headers(
    tmp_path, monkeypatch, readers, quick_turns
):
    monkeypatch.setattr(BODY_WAIT, 0.01)
    async with service(tmp_path) as running, running.listener.listening():
        connection = await running.connect()
        await connection.ask(request(line="GET /healthz HTTP/1.1"))
        monkeypatch.setattr(slow_clients, "HEADERS_S", 0)
        data = request(task(1))
        connection.writer.write(data[:-1])
        await eventually(lambda: not readers[0]().cycle.response_complete)
        assert (await connection.ask(data[-1:])).status == 201
    assert quick_turns == []


@pytest.mark.parametrize("wait_s, size_bytes", [(0.01, 1), (3600, 20_000)], ids=["late", "large"])
async def test_a_wrong_key_is_refused_without_the_whole_body(tmp_path, monkeypatch, wait_s, size_bytes):
    monkeypatch.setattr(BODY_WAIT, wait_s)
    async with service(tmp_path) as running, running.listener.listening():
        connection = await running.connect()
        assert (await connection.ask(request(b"x" * size_bytes, key="wrong")[:-1])).status == 401


async def test_a_drain_waits_for_a_body(tmp_path, readers):
    async with service(tmp_path, drain_s=60) as running:

        async def send_during_the_drain():
            assert await idle.response() is None
            return await connection.ask(body)

        async with running.listener.listening():
            idle = await running.connect()
            connection, body = await send_headers(running, readers, request(task(1)))
            sending = asyncio.ensure_future(send_during_the_drain())
        response = await sending
        assert ("connection", "close") in response.headers
        assert [stored["id"] for stored in await stored_tasks(running)] == [response.task]


@pytest.mark.parametrize("is_answered", [True, False], ids=["idle", "waiting for a body"])
async def test_a_connection_that_is_reset_is_freed(tmp_path, readers, is_answered):
    def is_freed():
        gc.collect()
        return readers[0]() is None

    async with service(tmp_path) as running, running.listener.listening():
        data = request(line="GET /healthz HTTP/1.1") if is_answered else request(task(1))
        connection, _ = await send_headers(running, readers, data)
        if is_answered:
            await connection.response()
        no_linger = struct.pack("ii", 1, 0)
        connection.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, no_linger)
        connection.writer.transport.abort()
        await eventually(is_freed)


async def test_a_tracer_that_is_imported_later_sees_every_submission_of_a_turn(tmp_path, quick_turns, monkeypatch):
    async with service(tmp_path) as running, running.listener.listening():
        requests = [request(task(number)) for number in range(4)]
        await running.ask_together(requests)
        assert sum(quick_turns) == 4
        monkeypatch.setitem(observers.sys.modules, "elasticapm", ModuleType("elasticapm"))
        assert [response.status for response in await running.ask_together(requests)] == [201] * 4
        assert sum(quick_turns) == 4
