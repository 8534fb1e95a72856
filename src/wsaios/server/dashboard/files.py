"""Serve the dashboard's files. They hold no data, so they need no credential."""

import re
from pathlib import Path
from typing import Final

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import BaseRoute, Mount, Route
from starlette.staticfiles import StaticFiles
from starlette.types import Scope

FOLDER: Final = Path(__file__).with_name("static")
_PLAIN_PATH: Final = re.compile(r"[\w.][\w./\\-]*", re.ASCII)
"""Other paths name no file of the dashboard. On Windows they can be invalid, or name a drive or a server."""
_POLICY: Final = (
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self' blob:",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    # With these two, the browser refuses to parse any string as HTML.
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
)
_HEADERS: Final = {
    "Content-Security-Policy": "; ".join(_POLICY),
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    # The file names carry no version, so a browser must ask whether its copy is current.
    "Cache-Control": "no-cache",
}


class _Files(StaticFiles):
    async def get_response(self, path: str, scope: Scope) -> Response:
        if not _PLAIN_PATH.fullmatch(path):
            raise HTTPException(404)
        response = await super().get_response(path, scope)
        response.headers.update(_HEADERS)
        if path.endswith(".js"):
            # Some systems map .js to text/plain, which a browser refuses for a module.
            response.headers["Content-Type"] = "text/javascript; charset=utf-8"
        return response


def dashboard_routes() -> list[BaseRoute]:
    """Return the routes of ``/ui/``, to which ``/`` leads. They also work if the app is mounted."""
    return [Route("/", _redirect), Route("/ui", _redirect), Mount("/ui", _Files(directory=FOLDER, html=True))]


async def _redirect(request: Request) -> Response:
    # From a prefix without its last slash, a relative address would lead out of the prefix.
    prefix = request.scope.get("root_path", "")
    return RedirectResponse(f"{prefix}/ui/" if prefix else "ui/")
