"""A client of etcd's JSON gateway, with the few calls that membership needs."""

import asyncio
from base64 import b64encode
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import httpx
import msgspec

from wsaios.kernel.errors import ClusterUnavailable
from wsaios.transport.cluster.credentials import Credentials, read_credentials

TIMEOUT_S: Final = 2.0
_FAILURES: Final = (httpx.HTTPError, OSError, msgspec.DecodeError)


class Entry(msgspec.Struct):
    """A stored value."""

    value: bytes = b""
    key: bytes = b""


class _Header(msgspec.Struct):
    revision: int


class _Range(msgspec.Struct):
    header: _Header
    kvs: list[Entry] = []


class _Lease(msgspec.Struct, rename={"id": "ID", "ttl_s": "TTL"}):
    id: int
    ttl_s: int = 0


class _Renewal(msgspec.Struct):
    result: _Lease


class _Login(msgspec.Struct):
    token: str


class Etcd:
    """Sends each call to the member that last answered, then to the others. Calls raise `ClusterUnavailable`."""

    def __init__(
        self, urls: Sequence[str], timeout_s: float = TIMEOUT_S, credentials: Credentials | None = None
    ) -> None:
        self._urls = list(urls)
        self._timeout_s = timeout_s
        tls, self._login = credentials or read_credentials(urls)
        self._http = httpx.AsyncClient(verify=tls, trust_env=False, timeout=None)  # noqa: S113  # each call has one

    async def grant(self, ttl_s: int) -> int:
        """Create a lease and return its id."""
        return (await self._call("lease/grant", {"TTL": ttl_s}, _Lease)).id

    async def renew(self, lease: int) -> bool:
        """Extend a lease, and return whether it still exists."""
        return (await self._call("lease/keepalive", {"ID": str(lease)}, _Renewal)).result.ttl_s > 0

    async def revoke(self, lease: int) -> None:
        """End a lease, which deletes its keys."""
        await self._call("kv/lease/revoke", {"ID": str(lease)}, object)

    async def put(self, key: str, value: bytes, lease: int) -> None:
        """Store a value for as long as the lease exists."""
        await self._call("kv/put", {"key": _base64(key.encode()), "value": _base64(value), "lease": str(lease)}, object)

    async def values(self, prefix: str) -> tuple[list[bytes], int]:
        """Return the values of what `entries` returns, and its revision."""
        entries, revision = await self.entries(prefix)
        return [entry.value for entry in entries], revision

    async def entries(self, prefix: str) -> tuple[list[Entry], int]:
        """Return the entries under a prefix, oldest key first, and the revision at which a quorum confirmed them."""
        response = await self._call(
            "kv/range", _span(prefix) | {"sort_order": "ASCEND", "sort_target": "CREATE"}, _Range
        )
        return response.kvs, response.header.revision

    async def wait_for_change(self, prefix: str, revision: int, timeout_s: float) -> None:
        """Return when a key under the prefix has changed since `revision`, the watch has broken, or time is up."""
        body = {"create_request": _span(prefix) | {"start_revision": str(revision + 1)}}
        with suppress(*_FAILURES):
            async with (
                asyncio.timeout(timeout_s),
                self._http.stream("POST", f"{self._urls[0]}/v3/watch", json=body) as response,
            ):
                lines = 0
                # The first line only confirms the watch.
                async for line in response.aiter_lines():
                    lines += bool(line)
                    if lines > 1:
                        return

    async def problem_of(self, url: str, key: str) -> str:
        """Return why one member cannot read a key with the quorum, or an empty string if it can."""
        try:
            await self._post(url, "kv/range", {"key": _base64(key.encode())}, _Range)
        except _FAILURES as error:
            return _reason(error)
        return ""

    async def close(self) -> None:
        """Close the connections."""
        await self._http.aclose()

    async def _call[T](self, path: str, body: dict[str, Any], kind: type[T]) -> T:
        reasons = []
        for url in list(self._urls):
            try:
                return await self._post(url, path, body, kind)
            except _FAILURES as error:
                reasons.append(f"{url}: {_reason(error)}")
                self._urls.remove(url)
                self._urls.append(url)
        raise ClusterUnavailable("; ".join(reasons))

    async def _post[T](self, url: str, path: str, body: dict[str, Any], kind: type[T]) -> T:
        async with asyncio.timeout(self._timeout_s):
            has_token = self._login is None or "authorization" in self._http.headers
            response = await self._http.post(f"{url}/v3/{path}", json=body) if has_token else None
            # A token expires, and a restart of etcd or a change of its users ends it.
            if response is None or (self._login and response.is_client_error):
                self._http.headers.pop("authorization", None)
                answer = await self._http.post(f"{url}/v3/auth/authenticate", json=self._login)
                # Like etcd's own client, accept a user while authentication is off.
                if "authentication is not enabled" not in answer.text:
                    self._http.headers["authorization"] = _decode(answer, _Login).token
                response = await self._http.post(f"{url}/v3/{path}", json=body)
        return _decode(response, kind)


def _decode[T](response: httpx.Response, kind: type[T]) -> T:
    # A streaming call, such as the renewal of a lease, reports its error with the status 200.
    if not response.is_success or response.content.startswith(b'{"error":'):
        raise httpx.HTTPStatusError("etcd refused", request=response.request, response=response)
    # The gateway writes 64-bit integers as strings.
    return msgspec.json.decode(response.content, type=kind, strict=False)


def _base64(data: bytes) -> str:
    return b64encode(data).decode()


def _span(prefix: str) -> dict[str, str]:
    start = prefix.encode()
    return {"key": _base64(start), "range_end": _base64(start[:-1] + bytes([start[-1] + 1]))}


def _reason(error: Exception) -> str:
    if isinstance(error, TimeoutError):
        return "no answer in time; it may have no quorum"
    if isinstance(error, httpx.HTTPStatusError):
        return _refusal(error.response)
    if isinstance(error, msgspec.DecodeError):
        return "an unexpected answer"
    return f"cannot connect ({error})" if isinstance(error, httpx.ConnectError) else "the connection ended"


def _refusal(response: httpx.Response) -> str:
    """Return etcd's own words, which some refusals give as JSON and others as plain text."""
    with suppress(ValueError, LookupError, TypeError):
        body = response.json()
        return f"{(body if 'message' in body else body['error'])['message']:.200}"
    text = "".join(filter(str.isprintable, " ".join(response.text[:200].split())))
    missing = response.status_code == httpx.codes.NOT_FOUND
    hint = "; start etcd with its JSON gateway (enable-grpc-gateway)" if missing else ""
    return f"the status {response.status_code}{f': {text}' if text else ''}{hint}"
