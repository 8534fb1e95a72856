"""Collect the routes under /v1."""

from typing import Final

from starlette.requests import Request

from wsaios.server.rest.openai import batches, files, models, online
from wsaios.server.rest.openai.errors import error_response
from wsaios.server.rest.openai.routing import PREFIX

__all__ = ["ONLINE_ROUTES", "OTHER_ROUTES", "error_response", "list_routes", "serves"]

ONLINE_ROUTES: Final = online.routes
OTHER_ROUTES: Final = (models.routes, files.routes, batches.routes)


def list_routes() -> str:
    """Name the routes under /v1, for a client that has asked for another."""
    operations = (operation for group in (ONLINE_ROUTES, *OTHER_ROUTES) for operation in group.operations)
    return ", ".join(f"{operation.method} {operation.template}" for operation in operations)


def serves(request: Request) -> bool:
    """Return whether a request's path is under /v1, whether or not it has a route."""
    path: str = request.scope["path"]
    return path.removeprefix(request.scope.get("root_path", "")).startswith(f"{PREFIX}/")
