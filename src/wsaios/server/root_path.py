"""Serve an app behind a reverse proxy that publishes it under a path prefix."""

import re
from collections.abc import Iterable
from typing import Final

from starlette.applications import Starlette
from starlette.types import ASGIApp, Receive, Scope, Send

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.server.rest.openai.app import RERANK_V2

_PREFIX: Final = re.compile(r"(/(?!\.+(/|\Z))[A-Za-z0-9._~-]+)*")


def serve_under(app: Starlette, given: str) -> None:
    """Put a prefix, which may be empty, into the links of an app that has all its routes. Raises `InvalidInput`."""
    if not _PREFIX.fullmatch(prefix := given.removesuffix("/")):
        raise InvalidInput(option("root_path"), f"must be a path such as /jobs, not {given!r:.80}")
    if prefix:
        # Without this route, a proxy need not remove the prefix /v2.
        paths = {getattr(route, "path", "") for route in app.routes} - {RERANK_V2}
        app.add_middleware(RootPath, prefix=prefix, paths=paths)


class RootPath:
    """Middleware that sets ASGI's ``root_path``, from which the app builds its links.

    A request may arrive with or without the prefix. If one of the app's own `paths` begins with the prefix, the two
    cannot be told apart, so the proxy has to remove it.
    """

    def __init__(self, app: ASGIApp, prefix: str, paths: Iterable[str]) -> None:
        self._app = app
        self._prefix = prefix
        self._is_ambiguous = any(f"{path}/".startswith(f"{prefix}/") for path in paths)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request on, with the prefix in its path."""
        if scope["type"] == "http":
            scope["root_path"] = self._prefix
            if self._is_ambiguous or not f"{scope['path']}/".startswith(f"{self._prefix}/"):
                scope["path"] = self._prefix + scope["path"]
            elif scope["path"] == self._prefix:
                scope["path"] += "/"
        await self._app(scope, receive, send)
