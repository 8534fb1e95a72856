"""`Server`: a scheduler's network API as an ASGI app."""

import sys
from collections.abc import AsyncIterator, Container, Iterable, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

from wsaios.batches.costs.estimate import DescribedModel, estimate
from wsaios.batches.costs.stored_trials import summarize, wrong_rows
from wsaios.batches.results.export import BatchExport
from wsaios.bootstrap.interpreter import TUNING
from wsaios.bootstrap.log import redirected
from wsaios.engines.invoke.schema import arguments_schema
from wsaios.inference.serving.cost_estimates import Preview
from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.storage.record import RESPONSES
from wsaios.kernel.tasks.task import HandlerSpec
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.api.text_readers import TextReaders
from wsaios.sdk.embedded.scheduler import Scheduler, view_of
from wsaios.sdk.reload.follower import checked_setting
from wsaios.server.access.caller import is_offered
from wsaios.server.access.gate import Access
from wsaios.server.leaders import leader_status
from wsaios.server.models import context_window, model_api, online_wait_s, prepare_models
from wsaios.server.responder import GatewayResponder
from wsaios.server.rest.activity import Activity
from wsaios.server.rest.online_calls import OnlineCalls
from wsaios.server.upload_plans import UploadPlan, preview_file

try:
    from wsaios.server.access.catalog import Catalog, HandlerView
    from wsaios.server.dashboard.files import dashboard_routes
    from wsaios.server.metrics import metrics_routes
    from wsaios.server.rest import client_protocol
    from wsaios.server.rest.app import ROUTES, build_app
    from wsaios.server.rest.gateway import Gateway
    from wsaios.server.rest.leader_link import LeaderLink
    from wsaios.server.rest.openai_jobs.runner import BatchRunner
except ModuleNotFoundError as error:
    raise MissingExtra(f"{error.name}, which the server needs,", "server") from error


class Server:
    """Serves a scheduler over HTTP. Run `app` with any ASGI server, or mount it in your own app.

    A mounted app gets no lifespan events, so give `lifespan` to the outer one.

    Raises:
        InvalidInput: a handler was registered with an invalid `schema`.
    """

    def __init__(self, scheduler: Scheduler) -> None:
        self.scheduler = scheduler
        self._view = view = view_of(scheduler)
        registry = view.registry
        models_listed_last = prepare_models(registry)
        view.enable_alerts()
        view.share_fairly()
        self._views: dict[str, tuple[HandlerSpec, HandlerView]] = {}
        catalog = Catalog(registry.specs, self._handler_view)
        for name in registry.specs:
            catalog.schema(name)
        responder = GatewayResponder(scheduler)
        access = Access(responder, registry.specs, config=view.config.access)
        view.on_reload(checked_setting(lambda _: None, access.set_quotas, "access"))
        view.limit_created_work(access.quotas)
        self.gateway = Gateway(
            access=access,
            catalog=catalog,
            feed=view.change_feed,
            texts=TextReaders(responder.ask),
            role=view.role,
            leader_status=partial(leader_status, scheduler),
            plan_upload=partial(UploadPlan, view),
            preview_file=preview_file,
            estimate=self._estimate,
            summarize=summarize,
            wrong_rows=wrong_rows,
            activity=Activity(responder),
            open_export=partial(BatchExport.open, specs=registry.specs),
            log=view.log,
            endpoint_health=registry.models.endpoint_health,
            placements=registry.models.placements,
            endpoint_health_as_of=registry.models.endpoint_health_as_of,
            endpoint_calls=registry.models.endpoint_calls,
            cached_share=view.metrics().cached_share,
            price_of=lambda name: registry.specs[name].price if name in registry.specs else None,
            model_api=partial(model_api, registry),
            context_window=partial(context_window, registry.models),
            models_listed_last=models_listed_last,
            online=OnlineCalls(view.chunk_queues, responder),
            leader=LeaderLink(responder, view.role, access.authentication, view.log),
            gpus=view.metrics().gpus,
            model_loads=view.metrics().model_loads,
            model_bytes=view.max_payload_bytes,
            online_wait_s=partial(online_wait_s, registry.models),
            openai=BatchRunner(responder, access, view.log, view.max_payload_bytes),
            responses=Records(responder.ask, RESPONSES),
        )
        provider = None if registry.traces is None else registry.traces.provider
        undocumented = [
            *client_protocol.routes.bind(self.gateway),
            *metrics_routes(view.metrics().scrape).bind(self.gateway),
            *dashboard_routes(),
        ]
        self.app = build_app(
            self.gateway, ROUTES, self.lifespan, provider, reaches_ledger=view.reaches_ledger, undocumented=undocumented
        )

    @asynccontextmanager
    async def lifespan(self, _app: object = None) -> AsyncIterator[None]:
        """Run the scheduler during the block. If there is no credential at all, print a new admin key.

        Raises:
            InvalidInput: a route that was added to `app` has the method and path of a built-in one.
        """
        self.app.state.own_routes.refuse_hidden()
        self.gateway.waits.closed = False
        await self.scheduler.start()
        try:
            TUNING.expect_requests(self._view.registry.models.concurrent_requests)
            key = await self.gateway.access.ensure_key()
            if key is not None and not redirected("warning", line := f"new admin key, shown only this once: {key}"):
                sys.stderr.write(f"{line}\n")
            async with (
                self.gateway.openai.running(),
                self.gateway.access.enforcing_quotas(),
                self.gateway.activity.running(),
            ):
                yield
        finally:
            self.gateway.waits.close()
            try:
                await self.gateway.access.close()
            finally:
                await self.scheduler.stop()

    def _estimate(
        self, handler: str, calls: Iterable[Mapping[str, Any]], reused: Container[int], cheap: str | None
    ) -> Preview:
        model, *others = (DescribedModel.of(name, self._view.describe(name)) for name in filter(None, (handler, cheap)))
        return estimate(calls, model, reused, *others)

    def _handler_view(self, name: str) -> HandlerView | None:
        """Describe a handler, once for each time that it is registered. One that `access` hides has no view."""
        registry = self._view.registry
        spec = registry.specs.get(name)
        handler = registry.handlers.get(name)
        if spec is None or not is_offered(spec):
            return None
        known = self._views.get(name)
        if known is None or known[0] is not spec:
            schema = registry.schemas.get(name)
            if handler is None:
                schema = self._view.worker_schema(name) or {"type": "object"}
            elif schema is None:
                schema = arguments_schema(handler)
            view = HandlerView(name, spec.lane, spec.batch_size, schema)
            known = self._views[name] = spec, view
        return known[1]
