"""On uvloop too, the connections that wait are accepted together."""

import asyncio
import socket
import ssl

import pytest
import trustme

from wsaios.server.http_connections import HttpConnections, Tls

uvloop = pytest.importorskip("uvloop")
CALLERS = 60


class CountingApp:
    """Notes in which turn of the event loop each request arrives."""

    def __init__(self):
        self.turn = 0
        self.arrivals = []

    def count_turns(self):
        self.turn += 1
        asyncio.get_running_loop().call_soon(self.count_turns)

    async def __call__(self, scope, _receive, send):
        self.arrivals.append(self.turn)
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": scope["scheme"].encode()})


async def ask(connection, context):
    name = "127.0.0.1" if context else None
    reader, writer = await asyncio.open_connection(sock=connection, ssl=context, server_hostname=name)
    writer.write(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
    answer = await reader.read()
    writer.close()
    return answer


async def burst(app, tls, context):
    listening = socket.create_server(("127.0.0.1", 0), backlog=2 * CALLERS)
    listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    address = listening.getsockname()
    async with HttpConnections(app, tls, drain_s=1).serving(listening):
        await ask(socket.create_connection(address), context)
        app.arrivals.clear()
        *callers, leaving, silent = [socket.create_connection(address) for _ in range(CALLERS + 2)]
        leaving.close()
        app.count_turns()
        answers = await asyncio.gather(*(ask(caller, context) for caller in callers))
    with silent:
        silent.settimeout(30)
        assert await asyncio.to_thread(silent.recv, 1) == b""
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(address)
    return answers


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_burst_of_callers_is_answered_in_a_few_turns_and_a_stop_leaves_no_socket_open(tmp_path, scheme):
    tls = context = None
    if scheme == "https":
        authority = trustme.CA()
        authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(tmp_path / "both.pem")
        tls = Tls(str(tmp_path / "both.pem"))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        authority.configure_trust(context)
    app = CountingApp()
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        answers = runner.run(burst(app, tls, context))
    assert all(f"\n{scheme}\r".encode() in answer for answer in answers)
    assert len(set(app.arrivals)) < CALLERS / 3
