"""HTTP steps and callbacks trust the certificates that SSL_CERT_FILE names."""

import asyncio

import pytest

from tests.servers.certificates import server_context
from wsaios.engines.http.action import HttpAction
from wsaios.engines.http.errors import Unreachable


async def no_content(reader, writer):
    await reader.readuntil(b"{}")
    writer.write(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
    writer.close()


async def statuses(url):
    action = HttpAction()
    try:
        step = await action.call("POST", url, json={}, allow_private=True)
        return step["status"], await action.post(url, b"{}", {}, timeout_s=30, allow_private=True)
    finally:
        await action.aclose()


async def test_a_private_certificate_is_trusted_only_through_ssl_cert_file(tmp_path, monkeypatch):
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    async with await asyncio.start_server(no_content, "127.0.0.1", 0, ssl=server_context(tmp_path)) as server:
        url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        with pytest.raises(Unreachable, match="set SSL_CERT_FILE"):
            await statuses(url)
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "cert.pem"))
        assert await statuses(url) == (204, 204)
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "missing.pem"))
        with pytest.raises(Unreachable, match="SSL_CERT_FILE: its certificates cannot be loaded"):
            await statuses(url)
