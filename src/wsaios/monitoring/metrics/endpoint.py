"""A small HTTP server for /metrics, in processes that have no other."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from aiohttp import web

from wsaios.kernel.errors import InvalidInput
from wsaios.monitoring.metrics.exposition import MEDIA_TYPE
from wsaios.scheduler.planning.calls import check_integer


@asynccontextmanager
async def serving(scrape: Callable[[], Awaitable[bytes]], host: str, port: int) -> AsyncIterator[str]:
    """Answer GET /metrics with what `scrape` returns, during the block, and yield that URL.

    Raises:
        InvalidInput: the address is malformed or in use.
    """
    check_integer("port", port, 0, 65535)
    if not host:
        # To asyncio, an empty host means all interfaces.
        raise InvalidInput("host", f"must be an address such as 127.0.0.1, not {host!r:.80}")

    async def answer(_request: web.Request) -> web.Response:
        return web.Response(body=await scrape(), headers={"Content-Type": MEDIA_TYPE})

    app = web.Application()
    app.router.add_get("/metrics", answer)
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=1)
    await runner.setup()
    try:
        try:
            await web.TCPSite(runner, host, port).start()
        except (OSError, UnicodeError) as error:
            raise InvalidInput("metrics address", f"cannot listen on {host}:{port}: {error}") from error
        yield f"http://{f'[{host}]' if ':' in host else host}:{runner.addresses[0][1]}/metrics"
    finally:
        await runner.cleanup()
