"""Send requests for a path without parameters straight to the endpoint that the router chose for it before."""

from fastapi.telemetry import get_telemetry_data
from starlette.middleware.exceptions import ExceptionMiddleware
from starlette.routing import BaseRoute, Router
from starlette.types import ASGIApp, Receive, Scope, Send

from wsaios.server.rest.routing import Endpoint


class RouteCache:
    """The innermost middleware. It skips the router and the exception handlers, which cost a fifth of a submission.

    An `Endpoint` makes all checks of a request and answers its own errors, so it needs neither of them.
    """

    def __init__(self, app: ASGIApp, router: Router) -> None:
        self._app = app
        self._router = router
        # A middleware that a user has put behind this one must see every request.
        self._is_innermost = isinstance(app, ExceptionMiddleware)
        self._routes: list[BaseRoute] = []
        self._endpoints: dict[tuple[str, str], Endpoint] = {}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request on. One with a span or metrics goes through the router, which names their route."""
        if scope["type"] != "http" or not self._is_innermost or get_telemetry_data() is not None:
            await self._app(scope, receive, send)
            return
        if self._routes != self._router.routes:
            self._routes = list(self._router.routes)
            self._endpoints = {}
        endpoints = self._endpoints
        method = scope["method"]
        path = scope["path"].removeprefix(scope.get("root_path", ""))
        if (endpoint := endpoints.get((method, path))) is not None:
            # Other middleware reads these keys, which the router would have set.
            scope["endpoint"] = endpoint
            scope.setdefault("router", self._router)
            scope.setdefault("path_params", {})
            await endpoint(scope, receive, send)
            return
        await self._app(scope, receive, send)
        chosen = scope.get("endpoint")
        if isinstance(chosen, Endpoint) and chosen.operation.has_fixed_address(method, path):
            endpoints[method, path] = chosen
