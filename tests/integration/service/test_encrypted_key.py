"""The service asks for the password of an encrypted TLS key once, at its start."""

import ssl
from types import SimpleNamespace

import httpx
import pytest

from wsaios.kernel.errors import InvalidInput
from wsaios.server.http import HttpListener, Tls


async def app(scope, receive, send):
    await send({"type": "http.response.start", "status": 204})
    await send({"type": "http.response.body"})


def issue(path, password):
    """Write an encrypted key with its certificate, and return a client's context that trusts no other."""
    import trustme  # noqa: PLC0415  # slow to import
    from cryptography.hazmat.primitives import serialization as pem  # noqa: PLC0415

    authority, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    leaf = authority.issue_cert("127.0.0.1")
    key = pem.load_pem_private_key(leaf.private_key_pem.bytes(), None)
    encrypted = key.private_bytes(pem.Encoding.PEM, pem.PrivateFormat.PKCS8, pem.BestAvailableEncryption(password))
    path.write_bytes(encrypted + leaf.cert_chain_pems[0].bytes())
    authority.configure_trust(context)
    return context


async def test_the_password_is_asked_once_and_opens_renewed_keys(tmp_path, monkeypatch):
    async def status(trusted):
        async with httpx.AsyncClient(verify=trusted, trust_env=False, timeout=60) as client:
            return (await client.get(listener.address)).status_code

    path, prompts = tmp_path / "both.pem", []
    monkeypatch.setattr("getpass.getpass", lambda prompt: prompts.append(prompt) or "sesame")
    first = issue(path, b"sesame")
    listener = HttpListener(SimpleNamespace(app=app), "127.0.0.1", 0, Tls(str(path)))
    async with listener.listening():
        assert await status(first) == 204
        issue(path, b"another")
        assert await status(first) == 204
        assert await status(issue(path, b"sesame")) == 204
    listener.close()
    assert len(prompts) == 1


def test_without_a_password_the_error_says_that_the_key_is_encrypted(tmp_path, monkeypatch):
    def no_input(prompt):
        raise EOFError

    monkeypatch.setattr("getpass.getpass", no_input)
    issue(tmp_path / "both.pem", b"sesame")
    with pytest.raises(InvalidInput, match="the key is encrypted"):
        HttpListener(SimpleNamespace(app=app), "127.0.0.1", 0, Tls(str(tmp_path / "both.pem")))
