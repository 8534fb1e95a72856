"""Assemble the ASGI app."""

from collections.abc import Callable, Sequence
from typing import Any, Final, Literal, TypedDict

from fastapi import FastAPI
from fastapi_offline import FastAPIOffline
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import BaseRoute
from starlette.types import Lifespan, Scope

from wsaios.kernel.version import __version__
from wsaios.scheduler.api import http_frames
from wsaios.server.rest import openapi, problems
from wsaios.server.rest.anthropic import routes as anthropic_api
from wsaios.server.rest.anthropic.errors import error_response as anthropic_error_response
from wsaios.server.rest.gateway import Gateway
from wsaios.server.rest.leader_link import CHALLENGE, PROOF
from wsaios.server.rest.openai import app as openai_api
from wsaios.server.rest.own_routes import OwnRoutes
from wsaios.server.rest.route_cache import RouteCache
from wsaios.server.rest.routes import (
    accounts,
    alerts,
    batch_estimates,
    batch_trials,
    batch_uploads,
    batches,
    chat_ui,
    chats,
    config,
    control,
    durable,
    goals,
    relations,
    rules,
    services,
    settings,
    state,
    tasks,
    tenants,
    triggers,
    waiting_steps,
    workers,
    workflows,
)
from wsaios.server.rest.routing import API, Routes

ROUTES: Final = (
    openai_api.ONLINE_ROUTES,
    tasks.routes,
    anthropic_api.routes,
    batch_uploads.routes,
    batch_estimates.routes,
    batches.routes,
    batch_trials.routes,
    workflows.routes,
    control.routes,
    triggers.routes,
    goals.routes,
    settings.routes,
    services.routes,
    config.routes,
    state.routes,
    relations.routes,
    rules.routes,
    accounts.routes,
    tenants.routes,
    workers.routes,
    alerts.routes,
    durable.routes,
    waiting_steps.routes,
    chats.routes,
    chat_ui.routes,
    *openai_api.OTHER_ROUTES,
)
"""The routes under /api/v1, /v1 and /v2. They are matched in this order, so the busiest come first."""
_NO_ROUTE: Final = (404, 405)


class Health(TypedDict):
    """The process answers."""

    status: Literal["ok"]


class Readiness(TypedDict):
    """The scheduler accepts work, as the ledger's leader or as a standby."""

    role: str


def build_app(
    gateway: Gateway,
    groups: Sequence[Routes],
    lifespan: Lifespan[FastAPI] | None = None,
    tracer_provider: Any = None,
    *,
    reaches_ledger: Callable[[], bool],
    undocumented: Sequence[BaseRoute] = (),
) -> FastAPI:
    """Return an app with these routes. Only the probes and the API's own documentation need no credential.

    The `undocumented` routes come last, and the OpenAPI document leaves them out. ``app.state.own_routes`` is the
    `OwnRoutes` for those that a program adds.
    """
    app = FastAPIOffline(
        title="WSAIOS",
        version=__version__,
        summary="A durable scheduler for AI work.",
        redoc_url=None,
        static_url="/docs/static",
        # Swagger UI would otherwise send the document's address to an outside validator.
        swagger_ui_parameters={"validatorUrl": None},
        redirect_slashes=False,
        lifespan=lifespan,
        telemetry={"tracer_provider": tracer_provider, "exclude": _untraced},
        exception_handlers={HTTPException: _answer_error},
    )
    unready = {"description": "It is starting or stopping, or cannot write.", "content": {problems.MEDIA_TYPE: {}}}

    @app.get("/healthz", tags=["probes"], operation_id="healthz")
    async def healthz() -> Health:
        """Check that the process answers."""
        return {"status": "ok"}

    @app.get("/readyz", tags=["probes"], operation_id="readyz", responses={503: unready})
    async def readyz(request: Request, response: Response) -> Readiness:
        """Check that the scheduler accepts work."""
        role = None if gateway.waits.closed else gateway.role()
        if role is None:
            raise HTTPException(503, "the scheduler is not running", {"Retry-After": "1"})
        if not reaches_ledger():
            raise HTTPException(503, "the ledger cannot be written", {"Retry-After": "1"})
        if role == "owner" and (challenge := request.headers.get(CHALLENGE)):
            response.headers[PROOF] = gateway.leader.proof(challenge)
        return {"role": role}

    app.router.routes.extend(route for group in groups for route in group.bind(gateway))
    app.router.routes.extend(undocumented)
    own_routes = app.state.own_routes = OwnRoutes(app.router, gateway.log)
    app.add_middleware(RouteCache, router=app.router, on_change=own_routes.log_hidden)
    generate = app.openapi

    def document() -> dict[str, Any]:
        return app.openapi_schema or openapi.describe(generate(), groups)

    app.openapi = document  # type: ignore[method-assign]  # FastAPI's documented way to extend it
    return app


def _untraced(scope: Scope) -> bool:
    """Leave out probes, scrapes and static files, and the Python client, which sends its span with each submission."""
    path: str = scope["path"]
    is_api = "/v1/" in path or path.endswith(openai_api.RERANK_V2)
    return not is_api or path.endswith(http_frames.PATH)


async def _answer_error(request: Request, error: Exception) -> Response:
    if isinstance(error, HTTPException) and error.status_code in _NO_ROUTE:
        error = _with_routes(request, error)
    if anthropic_api.serves(request):
        return anthropic_error_response(error)
    if openai_api.serves(request):
        return openai_api.error_response(error)
    return problems.problem_response(error)


def _with_routes(request: Request, error: HTTPException) -> HTTPException:
    """Return the error for a route that does not exist, with those that do."""
    asked = f"{request.method:.20} {request.scope['path']:.200}"
    operations = (operation for group in ROUTES if group.third_party for operation in group.operations)
    listed = ", ".join(f"{operation.method} {operation.template}" for operation in operations)
    existing = f"the gateway has {listed}; /docs describes these and the routes under {API}"
    return HTTPException(error.status_code, f"there is no route {asked}; {existing}", error.headers)
