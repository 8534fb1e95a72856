"""A standby's request to a leader that closes the connection, as it does when it stops, or that is frozen."""

import asyncio
import gc
import re
import select
import socket
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from itertools import takewhile
from types import SimpleNamespace

import aiohttp
import pytest

import wsaios
from wsaios.registry.event_loop import loop_factory
from wsaios.sdk.embedded.scheduler import view_of
from wsaios.server.responder import GatewayResponder
from wsaios.server.rest.leader_link import CHALLENGE, CONNECTION_ERRORS, PROOF, LeaderLink, OwnAddress

BODY = b'{"model": "m"}'


class ScriptedLeader:
    """A leader's link with a plain socket, so that a test decides when each connection closes."""

    def __init__(self, scheduler, listener):
        self._scheduler = scheduler
        self._listener = listener
        self.address = OwnAddress(f"http://127.0.0.1:{listener.getsockname()[1]}")
        self.link = self._link_as("owner")

    @asynccontextmanager
    async def standby(self):
        """Yield the link of a standby that has found this leader."""
        link = self._link_as("standby")
        proving = asyncio.create_task(asyncio.to_thread(self._answer_challenge))
        async with link.running(self.address):
            await proving
            assert link.may_forward({})
            yield link

    async def serve(self, on_connection):
        return await asyncio.start_server(on_connection, sock=self._listener.dup())

    def close_after_body(self):
        with self._listener.accept()[0] as connection, connection.makefile("rb") as request:
            read_head(request)
            connection.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
            return request.read(len(BODY))

    async def close_unread(self, loop_iterations):
        """Close the next connection this many iterations of the event loop after it has arrived."""
        while not select.select([self._listener], [], [], 0)[0]:  # noqa: ASYNC110  # an event would come too late
            await asyncio.sleep(0)
        with self._listener.accept()[0]:
            for _ in range(loop_iterations):
                await asyncio.sleep(0)

    def _answer_challenge(self):
        with self._listener.accept()[0] as connection, connection.makefile("rb") as request:
            challenge = re.search(rf"{CHALLENGE}: (\w+)", read_head(request))[1]
            connection.sendall(f"HTTP/1.1 204 No Content\r\n{PROOF}: {self.link.proof(challenge)}\r\n\r\n".encode())

    def _link_as(self, role):
        return LeaderLink(GatewayResponder(self._scheduler), lambda: role, b"", view_of(self._scheduler).log)


def read_head(request):
    return b"".join(takewhile(bytes.strip, request)).decode()


@asynccontextmanager
async def scripted_leader(folder):
    async with AsyncExitStack() as stack:
        scheduler = await stack.enter_async_context(wsaios.Scheduler(folder / "ledger.db"))
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(60)
        leader = ScriptedLeader(scheduler, listener)
        await stack.enter_async_context(leader.link.running(leader.address))
        yield leader


@pytest.fixture(autouse=True)
def _only_one_check(monkeypatch):
    """A later check of the leader would take the connection that a test expects from a request."""
    monkeypatch.setattr("wsaios.server.rest.leader_link._CHECK_EVERY_S", 3600)
    monkeypatch.setattr("wsaios.server.rest.leader_link._CHECK_S", 60)


@pytest.fixture
def asyncio_errors(caplog):
    """Return a function that lists the errors that asyncio has logged, without those of earlier tests."""
    gc.collect()
    caplog.clear()

    def logged():
        # asyncio logs a task's error when the task is collected.
        gc.collect()
        return [record.exc_info[1] for record in caplog.records if record.name == "asyncio" and record.exc_info]

    return logged


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, loop_factory()], ids=["asyncio", "preferred"])
def test_a_request_that_the_leader_did_not_read_is_unsent_and_logs_no_error(tmp_path, asyncio_errors, new_loop):
    async def close_at_each_moment():
        async with scripted_leader(tmp_path) as leader:
            for loop_iterations in range(10):
                async with leader.standby() as standby:
                    posting = asyncio.create_task(standby.post("/", BODY, {}))
                    await leader.close_unread(loop_iterations)
                    assert await posting is None
                    assert not standby.may_forward({})

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(close_at_each_moment())
    assert asyncio_errors() == []


async def test_a_request_whose_body_the_leader_has_read_fails_because_it_may_have_run(tmp_path):
    async with scripted_leader(tmp_path) as leader, leader.standby() as standby:
        received = asyncio.create_task(asyncio.to_thread(leader.close_after_body))
        with pytest.raises(CONNECTION_ERRORS):
            await standby.post("/", BODY, {})
        assert await received == BODY


async def test_a_failed_check_gives_up_only_the_requests_that_were_not_sent(tmp_path, monkeypatch):
    monkeypatch.setattr("wsaios.server.rest.leader_link._CHECK_EVERY_S", 0.01)
    monkeypatch.setattr("wsaios.server.rest.leader_link._SILENCE_S", 3600)
    arrived = asyncio.Queue()
    is_healthy = True

    async def serve(reader, writer):
        with suppress(asyncio.IncompleteReadError, ConnectionError), closing(writer):
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            if challenge := re.search(rf"{CHALLENGE}: (\w+)", head):
                proof = leader.link.proof(challenge[1]) if is_healthy else "none"
                writer.write(f"HTTP/1.1 204 No Content\r\n{PROOF}: {proof}\r\n\r\n".encode())
                return
            if head.startswith("POST /sent"):
                writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
                await reader.readexactly(len(BODY))
            arrived.put_nowait(writer)
            await reader.read()

    async with scripted_leader(tmp_path) as leader, leader.standby() as standby, await leader.serve(serve):
        sent = asyncio.create_task(standby.post("/sent", BODY, {}))
        connection = await arrived.get()
        unsent = asyncio.create_task(standby.post("/unsent", BODY, {}))
        await arrived.get()
        is_healthy = False
        assert await unsent is None
        connection.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        assert (await sent).status == 204


async def test_a_connection_error_in_a_task_of_the_application_is_still_logged(tmp_path, asyncio_errors):
    async def notify():
        raise aiohttp.ClientConnectionResetError("from the application")

    async with scripted_leader(tmp_path):
        await asyncio.wait([asyncio.create_task(notify())])
    assert [str(error) for error in asyncio_errors()] == ["from the application"]


async def test_a_new_standby_warns_only_after_a_new_leader_had_time_to_record_its_address(tmp_path, monkeypatch):
    monkeypatch.setattr("wsaios.server.rest.leader_link._CHECK_EVERY_S", 0.01)
    monkeypatch.setattr("wsaios.server.rest.leader_link._TAKEOVER_S", 3600)
    warnings = asyncio.Queue()
    log = SimpleNamespace(warning=lambda _, **fields: warnings.put_nowait(fields["leader"]))

    async with wsaios.Scheduler(tmp_path / "ledger.db") as scheduler:
        with socket.socket() as closed_port:
            closed_port.bind(("127.0.0.1", 0))
            address = OwnAddress(f"http://127.0.0.1:{closed_port.getsockname()[1]}")
            async with LeaderLink(GatewayResponder(scheduler), lambda: "owner", b"", log).running(address):
                pass
            async with LeaderLink(GatewayResponder(scheduler), lambda: "standby", b"", log).running(address):
                assert warnings.empty()
                monkeypatch.setattr("wsaios.server.rest.leader_link._TAKEOVER_S", 0)
                assert await warnings.get() == address.url


async def test_a_service_that_has_handed_over_does_not_take_itself_for_the_leader(tmp_path, monkeypatch):
    monkeypatch.setattr("wsaios.server.rest.leader_link._TAKEOVER_S", 0)
    warnings = []
    log = SimpleNamespace(warning=lambda message, **_: warnings.append(message))
    role = "owner"
    async with wsaios.Scheduler(tmp_path / "ledger.db") as scheduler:
        link = LeaderLink(GatewayResponder(scheduler), lambda: role, b"", log)
        with socket.socket() as not_listening:
            not_listening.bind(("127.0.0.1", 0))
            address = OwnAddress(f"http://127.0.0.1:{not_listening.getsockname()[1]}")
            async with link.running(address):
                role = "standby"
            async with link.running(address):
                assert not link.may_forward({})

    assert warnings == []
