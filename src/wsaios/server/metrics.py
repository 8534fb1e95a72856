"""The route /metrics."""

from collections.abc import Awaitable, Callable

from starlette.responses import Response

from wsaios.monitoring.metrics.exposition import MEDIA_TYPE
from wsaios.server.access.identity import Role
from wsaios.server.rest.routing import Call, Routes


def metrics_routes(scrape: Callable[[], Awaitable[bytes]]) -> Routes:
    """Return the route that answers with what `scrape` returns."""
    routes = Routes("metrics", prefix="")

    @routes.add("GET", "/metrics", Role.ADMIN)
    async def metrics(call: Call) -> Response:
        """Return the totals of all tenants, in Prometheus's text format."""
        call.guard.require_global()
        return Response(await scrape(), media_type=MEDIA_TYPE)

    return routes
