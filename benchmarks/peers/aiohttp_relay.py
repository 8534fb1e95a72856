"""The baseline for online calls: a bare aiohttp relay that checks and stores nothing. Argument: the base URL."""

import asyncio
import sys

import aiohttp
import uvloop
from aiohttp import web


async def serve(url: str) -> None:
    """Print the port, and relay chat requests until the process is ended."""
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)) as session:

        async def relay(request: web.Request) -> web.StreamResponse:
            body = await request.json()
            async with session.post(f"{url}/chat/completions", json=body) as response:
                if not body.get("stream"):
                    return web.json_response(await response.json())
                stream = web.StreamResponse(headers={"content-type": response.content_type})
                await stream.prepare(request)
                async for data in response.content.iter_any():
                    await stream.write(data)
                return stream

        app = web.Application()
        app.router.add_post("/v1/chat/completions", relay)
        runner = web.AppRunner(app, access_log=None)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0, backlog=4096).start()
        print(runner.addresses[0][1], flush=True)
        await asyncio.Event().wait()


if __name__ == "__main__":
    uvloop.run(serve(sys.argv[1]))
