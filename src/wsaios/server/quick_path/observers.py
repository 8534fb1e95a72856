"""Find the middleware and the tracers that have to see a submission, which then takes the ordinary route."""

import sys
from typing import Final

from starlette import types as asgi

from wsaios.sdk.embedded.scheduler import view_of
from wsaios.server.app import Server
from wsaios.server.quick_path.messages import Submission
from wsaios.server.rest.route_cache import RouteCache

_TRACERS: Final = ("opentelemetry.instrumentation", "sentry_sdk", "ddtrace", "newrelic", "elasticapm")
"""Libraries that can record each request of a FastAPI app without a middleware that the app lists."""
_DRAWN_TRACE: Final = "wsaios.drawn_trace"
"""The key in a request's scope for the sampled trace that the app has to begin."""


class Observers:
    """Decides which submissions may skip a server's app.

    Attributes:
        app: The ASGI app for all other requests.
    """

    def __init__(self, server: Server) -> None:
        self._server = server
        self._traces = view_of(server.scheduler).registry.traces
        self.app: asgi.ASGIApp = server.app if self._traces is None else self._call_traced_app

    def are_absent(self) -> bool:
        """Return whether no middleware and no tracer has to see any submission."""
        return self._traces is None and "opentelemetry.sdk" not in sys.modules and self._is_uninstrumented()

    def may_skip_app(self, scope: asgi.Scope, submission: Submission, is_first: bool) -> bool:  # noqa: FBT001  # a callback
        """Return whether nothing has to see this submission. If it is not sampled, pass that decision to its task.

        Without traces, the answer for the first submission of a turn holds for the others.
        """
        if self._traces is None:
            return not is_first or self.are_absent()
        trace = self._traces.draw_trace(scope["headers"]) if self._is_uninstrumented() else None
        if trace is None:
            return False
        if trace.sampled:
            scope[_DRAWN_TRACE] = trace
            return False
        submission.options.setdefault("traceparent", trace.traceparent)
        return True

    def _is_uninstrumented(self) -> bool:
        """Return whether nothing but FastAPI's own telemetry may have to see a submission."""
        middleware = self._server.app.user_middleware
        only_class: object = middleware[0].cls if len(middleware) == 1 else None
        return only_class is RouteCache and sys.modules.keys().isdisjoint(_TRACERS)

    async def _call_traced_app(self, scope: asgi.Scope, receive: asgi.Receive, send: asgi.Send) -> None:
        if self._traces is not None and _DRAWN_TRACE in scope:
            self._traces.begin_with(scope.pop(_DRAWN_TRACE))
        await self._server.app(scope, receive, send)
