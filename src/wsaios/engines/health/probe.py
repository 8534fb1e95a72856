"""Check one server once, over HTTP or TCP."""

import asyncio
import ssl
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any
from urllib.parse import urlsplit

import msgspec

from wsaios.config.sections.health import HealthConfig
from wsaios.system import sockets


class Target(msgspec.Struct, frozen=True):
    """A server to check. `url` is what an HTTP check requests by default."""

    url: str
    headers: Mapping[str, str] = {}
    proxy: str | None = None
    tls: ssl.SSLContext | None = None


async def problem_of(target: Target, config: HealthConfig) -> str:
    """Return why the server fails the check, or an empty string. It quotes neither the request nor the answer."""
    try:
        async with asyncio.timeout(config.timeout_ms / 1000):
            # Only HTTP passes through a proxy.
            if config.check == "http" or target.proxy:
                return await _request(target, config.path)
            address = urlsplit(target.url)
            port = address.port or (443 if address.scheme == "https" else 80)
            line, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, address.hostname or "", port)
            line.close()
    except TimeoutError:
        return f"no answer within {config.timeout_ms} ms"
    except Exception as error:  # noqa: BLE001  # a check that raised would end all later ones
        cause: Any = getattr(error, "os_error", error)
        has_reason = isinstance(cause, ConnectionError) and cause.errno
        return f"cannot connect ({sockets.why_not_connected(cause) if has_reason else type(error).__name__})"
    return ""


async def _request(target: Target, path: str | None) -> str:
    import aiohttp  # noqa: PLC0415  # slow to import

    address = urlsplit(target.url)
    url = target.url if path is None else f"{address.scheme}://{address.netloc}{path}"
    async with (
        aiohttp.ClientSession(headers=target.headers) as session,
        session.get(url, proxy=target.proxy, ssl=target.tls or True, allow_redirects=False) as response,
    ):
        status = response.status
    # A working server may lack the default path, or refuse it to this key.
    lowest = HTTPStatus.INTERNAL_SERVER_ERROR if path is None else HTTPStatus.BAD_REQUEST
    failed = status >= lowest and (path is not None or status != HTTPStatus.NOT_IMPLEMENTED)
    return f"the status {status}" if failed else ""
