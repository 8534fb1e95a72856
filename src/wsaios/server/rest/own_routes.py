"""Refuse a program's own route that a built-in one hides.

The built-in routes always come first. A program's route has no access checks, so it must never answer in their place.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from fastapi import FastAPI
from fastapi.routing import iter_route_contexts
from starlette.endpoints import HTTPEndpoint
from starlette.routing import BaseRoute, Host, Mount, Route, Router

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.log import Log

_METHODS: Final = ("GET", "POST", "PUT", "PATCH", "DELETE")
_CATCH_ALL: Final = ":path}"


class OwnRoutes:
    """Checks the routes that a program adds. Those that the router has when this is created are the built-in ones."""

    def __init__(self, router: Router, log: Log) -> None:
        self._router = router
        self._log = log
        self._built_in = {id(route): route for route in router.routes}

    def refuse_hidden(self) -> None:
        """Raise `InvalidInput` if a built-in route hides one of the program's."""
        if problem := self._problem():
            raise InvalidInput("app", problem)

    def log_hidden(self) -> None:
        """Log the same as an error, for routes that were added while the server was running."""
        if problem := self._problem():
            self._log.error(problem)

    def _problem(self) -> str:
        routes = self._router.routes
        own = [route for route in routes if id(route) not in self._built_in]
        built_in = [route for route in self._built_in.values() if isinstance(route, Route | Mount)]
        hidden = [
            f"{method} {path}"
            for method, path in _declared(own, "", [routes])
            if any(_hides(route, method, path) for route in built_in)
        ]
        return f"a built-in route answers {', '.join(hidden)}; give your own route another path" if hidden else ""


def _declared(routes: Sequence[BaseRoute], prefix: str, enclosing: Sequence[object]) -> Iterator[tuple[str, str]]:
    """Yield the method and path of each route, including those of included routers and mounted apps.

    `enclosing` are the route lists that lead here. An app may be mounted on itself, to answer under a prefix too.
    """
    for context in iter_route_contexts(routes):
        route = context.original_route
        path = prefix + (context.path or "")
        if isinstance(route, Mount | Host):
            inner: object = route.routes  # may be anything in an app of another framework
            if isinstance(inner, list) and not any(inner is outer for outer in enclosing):
                yield from _declared(inner, path, [*enclosing, inner])
        elif isinstance(route, Route) and not _is_documentation(route):
            yield from ((method, path) for method in _METHODS if _accepts(route, method))


def _is_documentation(route: Route) -> bool:
    """Return whether FastAPI has added the route by itself, as it adds ``/docs`` to every app."""
    return getattr(route.endpoint, "__module__", "") == FastAPI.__module__


def _accepts(route: Route, method: str) -> bool:
    if route.methods:
        return method in route.methods
    is_endpoint_class = isinstance(route.endpoint, type) and issubclass(route.endpoint, HTTPEndpoint)
    return not is_endpoint_class or hasattr(route.endpoint, method.lower())


def _hides(built_in: Route | Mount, method: str, path: str) -> bool:
    """Return whether a built-in route takes all requests for a declared path, whatever its parameters are called."""
    if isinstance(built_in, Mount):
        return path.startswith(f"{built_in.path}/")
    if _CATCH_ALL in path and _CATCH_ALL not in built_in.path:
        return False
    return _accepts(built_in, method) and built_in.path_regex.match(path) is not None
