"""Decide which route answers if a program adds one with the method and path of a built-in route.

The program's route does, so that a new built-in route breaks no program. The exception is the reserved routes, those of
release 0.8.0. A route that they have long hidden may be forgotten, and must not start to answer without access checks.
"""

from collections.abc import Iterator, Sequence
from functools import cache
from importlib.resources import files
from typing import Final

from fastapi.routing import iter_route_contexts
from starlette.endpoints import HTTPEndpoint
from starlette.routing import BaseRoute, Mount, Route, Router

from wsaios.kernel.ports.log import Log

_METHODS: Final = ("GET", "POST", "PUT", "PATCH", "DELETE")
_CATCH_ALL: Final = ":path}"


def is_reserved(method: str, template: str) -> bool:
    """Return whether a built-in route takes precedence over a program's. `template` is its path without converters."""
    return f"{method} {template}" in _reserved_routes()


@cache
def _reserved_routes() -> frozenset[str]:
    return frozenset((files("wsaios.server.rest") / "reserved_routes.txt").read_text("utf-8").splitlines())


class RoutePrecedence:
    """Orders the routes of a router. Those that the router has when this is created are the built-in ones."""

    def __init__(self, router: Router, log: Log) -> None:
        self._router = router
        self._log = log
        self._built_in_by_id = {id(route): route for route in router.routes}
        self._logged: set[tuple[str, str]] = set()

    def apply(self) -> None:
        """Move each built-in route that is not reserved behind the program's route that it hides, and log each pair."""
        own_routes = [route for route in self._router.routes if id(route) not in self._built_in_by_id]
        for own in own_routes:
            for method, path in _declared([own]):
                self._resolve(own, method, path)

    def _resolve(self, own: BaseRoute, method: str, path: str) -> None:
        routes = self._router.routes
        position = routes.index(own)
        hiding = [
            route
            for route in routes[:position]
            if id(route) in self._built_in_by_id and isinstance(route, Route) and _hides(route, method, path)
        ]
        if any(is_reserved(method, route.path_format) for route in hiding):
            self._warn_once("a built-in route hides the program's route", method, path, "give yours another path")
        elif hiding:
            for route in hiding:
                routes.remove(route)
                routes.insert(position, route)
            advice = "the built-in access checks do not apply to it; give it another path to use both"
            self._warn_once("the program's route replaces a built-in route", method, path, advice)

    def _warn_once(self, event: str, method: str, path: str, advice: str) -> None:
        if (method, path) not in self._logged:
            self._logged.add((method, path))
            self._log.warning(event, route=f"{method} {path}", reason=advice)


def _declared(routes: Sequence[BaseRoute], prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the method and path of each route, including those of included routers and mounted apps."""
    for context in iter_route_contexts(routes):
        route = context.original_route
        path = prefix + (context.path or "")
        if isinstance(route, Mount):
            yield from _declared(route.routes, path)
        elif isinstance(route, Route):
            yield from ((method, path) for method in _METHODS if _accepts(route, method))


def _accepts(route: Route, method: str) -> bool:
    if route.methods:
        return method in route.methods
    is_endpoint_class = isinstance(route.endpoint, type) and issubclass(route.endpoint, HTTPEndpoint)
    return not is_endpoint_class or hasattr(route.endpoint, method.lower())


def _hides(built_in: Route, method: str, path: str) -> bool:
    """Return whether a built-in route takes all requests for a declared path, whatever its parameters are called."""
    if _CATCH_ALL in path and _CATCH_ALL not in built_in.path:
        return False
    return _accepts(built_in, method) and built_in.path_regex.match(path) is not None
