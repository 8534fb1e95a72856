"""A small HTTP server for /metrics and probes, in processes that have no other."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from aiohttp import web

from wsaios.definitions.calls import check_integer
from wsaios.kernel.errors import InvalidInput
from wsaios.monitoring.metrics.exposition import MEDIA_TYPE


@asynccontextmanager
async def serving(
    scrape: Callable[[], Awaitable[bytes]], host: str, port: int, ready: Callable[[], bool] | None = None
) -> AsyncIterator[str]:
    """Answer GET /metrics with what `scrape` returns, during the block, and yield that URL.

    With `ready`, /healthz answers while the event loop runs, and /readyz while `ready` returns True.

    Raises:
        InvalidInput: the address is malformed or in use.
    """
    check_integer("port", port, 0, 65535)
    if not host:
        # To asyncio, an empty host means all interfaces.
        raise InvalidInput("host", f"must be an address such as 127.0.0.1, not {host!r:.80}")

    async def answer(_request: web.Request) -> web.Response:
        return web.Response(body=await scrape(), headers={"Content-Type": MEDIA_TYPE})

    async def probe(request: web.Request) -> web.Response:
        passes = request.path == "/healthz" or (ready is not None and ready())
        return web.json_response({"status": "ok" if passes else "not ready"}, status=200 if passes else 503)

    app = web.Application()
    if ready is not None:
        app.add_routes([web.get("/healthz", probe), web.get("/readyz", probe)])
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
