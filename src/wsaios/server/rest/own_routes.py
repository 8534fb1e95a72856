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
from starlette.routing import BaseRoute, Match, Mount, Route, Router
from starlette.types import Scope

from wsaios.kernel.ports.log import Log

_METHODS: Final = ("GET", "POST", "PUT", "PATCH", "DELETE")
_CATCH_ALL: Final = ":path}"


def is_reserved(method: str, template: str) -> bool:
    """Return whether a built-in route takes precedence over a program's. `template` is its path without converters."""
    return f"{method} {template}" in _reserved_routes()


@cache
def _reserved_routes() -> frozenset[str]:
    return frozenset((files("wsaios.server.rest") / "reserved_routes.txt").read_text("utf-8").splitlines())


class ReplaceableRoute(Route):
    """A built-in route that is not reserved. It leaves the requests that match `replaced_by` to the routes behind it.

    It keeps its position, because behind the program's mount or catch-all route it would lose its other requests too.
    """

    replaced_by: Sequence[Route] = ()

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        """Match a request, unless the program has declared its method and path."""
        for route in self.replaced_by:
            match, _ = route.matches(scope)
            if match is Match.FULL:
                return Match.NONE, {}
        return super().matches(scope)


class RoutePrecedence:
    """Compares the routes of a router. Those that the router has when this is created are the built-in ones."""

    def __init__(self, router: Router, log: Log) -> None:
        self._router = router
        self._log = log
        self._built_in_by_id = {id(route): route for route in router.routes}
        self._logged: set[tuple[str, str]] = set()

    def apply(self) -> None:
        """Let the program's routes replace the built-in ones that are not reserved, and log each pair."""
        for route in self._built_in_by_id.values():
            if isinstance(route, ReplaceableRoute):
                route.replaced_by = ()
        own_routes = [route for route in self._router.routes if id(route) not in self._built_in_by_id]
        for own in own_routes:
            for method, path in _declared([own], "", [self._router.routes]):
                self._resolve(own, method, path)

    def _resolve(self, own: BaseRoute, method: str, path: str) -> None:
        routes = self._router.routes
        position = routes.index(own)
        hiding = [
            route
            for route in routes[:position]
            if id(route) in self._built_in_by_id and isinstance(route, Route) and _hides(route, method, path)
        ]
        replaceable = [route for route in hiding if isinstance(route, ReplaceableRoute)]
        if len(replaceable) < len(hiding):
            self._warn_once("a built-in route hides the program's route", method, path, "give yours another path")
        elif replaceable:
            for route in replaceable:
                route.replaced_by = (*route.replaced_by, Route(path, own, methods=[method]))
            advice = "the built-in access checks do not apply to it; give it another path to use both"
            self._warn_once("the program's route replaces a built-in route", method, path, advice)

    def _warn_once(self, event: str, method: str, path: str, advice: str) -> None:
        if (method, path) not in self._logged:
            self._logged.add((method, path))
            self._log.warning(event, route=f"{method} {path}", reason=advice)


def _declared(routes: Sequence[BaseRoute], prefix: str, enclosing: Sequence[object]) -> Iterator[tuple[str, str]]:
    """Yield the method and path of each route, including those of included routers and mounted apps.

    `enclosing` are the route lists that lead here. An app may be mounted on itself, to answer under a prefix too.
    """
    for context in iter_route_contexts(routes):
        route = context.original_route
        path = prefix + (context.path or "")
        if isinstance(route, Mount):
            inner: object = route.routes  # may be anything in an app of another framework
            if isinstance(inner, list) and not any(inner is outer for outer in enclosing):
                yield from _declared(inner, path, [*enclosing, inner])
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
