"""Collect the routes of OpenAI's API."""

from typing import Final

from starlette.requests import Request

from wsaios.server.rest.openai import batches, files, models, online
from wsaios.server.rest.openai.errors import error_response
from wsaios.server.rest.openai.routing import PREFIX
from wsaios.server.rest.routing import Endpoint

__all__ = ["ONLINE_ROUTES", "OTHER_ROUTES", "RERANK_V2", "error_response", "serves"]

ONLINE_ROUTES: Final = online.routes
OTHER_ROUTES: Final = (models.routes, files.routes, batches.routes, online.v2_routes)
RERANK_V2: Final = "/v2/rerank"


def serves(request: Request) -> bool:
    """Return whether a request is for the built-in /v2/rerank, or for any path under /v1, even without a route."""
    path: str = request.scope["path"].removeprefix(request.scope.get("root_path", ""))
    if path == RERANK_V2:
        return isinstance(request.scope.get("endpoint"), Endpoint)
    return path.startswith(f"{PREFIX}/")
