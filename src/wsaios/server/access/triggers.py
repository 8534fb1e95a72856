"""The rules for requests about triggers and events. A tenant's triggers are stored under ``TENANT:NAME``."""

from datetime import datetime
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from wsaios.definitions.calls import check_name
from wsaios.engines.tenant_threads import turn
from wsaios.kernel.errors import Forbidden, UnknownTrigger
from wsaios.kernel.workflows.trigger import OnChange, Start, StartWorkflow, TriggerSpec, TriggerView
from wsaios.scheduler import requests
from wsaios.server.access.audit import event_summary
from wsaios.server.access.caller import Caller
from wsaios.server.access.options import call_options, run_options
from wsaios.server.access.workflows import stored_name

MAX_TRIGGERS: Final = 1000
MAX_TRIGGER_BYTES: Final = 32 << 20


async def declare(caller: Caller, request: requests.DeclareTrigger) -> TriggerView:
    """Declare a trigger that receives only the tenant's events, and whose target is never imported."""
    spec = request.spec
    start = request.spec.start
    if isinstance(spec.when, OnChange):
        # All tenants share the state store.
        caller.require_global()
    if isinstance(start, StartWorkflow):
        workflow = await stored_name(caller, start.workflow)
        start = replace(start, workflow=workflow, options=run_options(caller, start.options))
    else:
        start = replace(start, options=call_options(caller, start.handler, start.options))
    name = caller.prefix + check_name("trigger name", spec.name)
    checked = replace(spec, name=name, start=start, owner=caller.identity.tenant)
    async with turn("triggers", caller.identity.tenant):
        if not caller.is_global:
            await _check_room(caller, checked)
        return _shown(caller, await caller.forward(requests.DeclareTrigger(checked)))


async def _check_room(caller: Caller, new: TriggerSpec) -> None:
    """Limit the number and the size of a tenant's triggers, which the scheduler holds in memory."""
    specs = [view.spec for view in await caller.forward(requests.ListTriggers())]
    others = [spec for spec in specs if spec.owner == new.owner and spec.name != new.name]
    if len(others) >= MAX_TRIGGERS or len(msgspec.json.encode([*others, new])) > MAX_TRIGGER_BYTES:
        most = f"{MAX_TRIGGERS:,} triggers, of {MAX_TRIGGER_BYTES >> 20} MiB together"
        raise Forbidden(f"a tenant may have at most {most}; remove one first")


async def act(caller: Caller, request: requests.TriggerAct) -> TriggerView:
    """Pause, resume, remove or fire one of the tenant's triggers."""
    checked = replace(request, name=await _own_name(caller, request.name))
    if request.verb == "fire":
        return _shown(caller, await caller.quotas.charge(caller.identity.tenant, 1, 0, caller.forward, checked))
    return _shown(caller, await caller.forward(checked))


async def backfill(caller: Caller, request: requests.BackfillTrigger) -> list[datetime]:
    """Backfill one of the tenant's schedules. Each time counts towards the quotas when it starts."""
    checked = replace(request, name=await _own_name(caller, request.name))
    if not request.dry_run:
        await caller.quotas.check_usage(caller.identity.tenant)
    return await caller.forward(checked)


def backfill_entry(request: requests.BackfillTrigger) -> tuple[str, str] | None:
    """Return a backfill's action and target for the audit log, unless it is a dry run."""
    return None if request.dry_run else ("backfill trigger", f"{request.name} from={request.first} to={request.last}")


async def cancel_backfill(caller: Caller, request: requests.CancelBackfill) -> list[datetime]:
    """Cancel the backfill of one of the tenant's schedules."""
    return await caller.forward(replace(request, name=await _own_name(caller, request.name)))


async def _own_name(caller: Caller, name: str) -> str:
    """Return a trigger's stored name. Raise `UnknownTrigger` if the caller may not see it."""
    if not caller.is_global:
        await views(caller, requests.ListTriggers(check_name("trigger name", name)))
    return caller.prefix + name


async def views(caller: Caller, request: requests.ListTriggers) -> list[TriggerView]:
    """List the tenant's triggers, or the one with the given name."""
    if caller.is_global:
        return await caller.forward(request)
    among = tuple(caller.prefix + name for name in request.among)
    own = [
        _shown(caller, view)
        for view in await caller.forward(replace(request, name="", among=among))
        if view.spec.owner == caller.identity.tenant and view.name.startswith(caller.prefix)
    ]
    matching = [view for view in own if request.name in {"", view.name}]
    if request.name and not matching:
        raise UnknownTrigger(request.name, [view.name for view in own])
    return matching


def _shown(caller: Caller, view: TriggerView) -> TriggerView:
    """Return the view without the tenant's prefixes, so that its spec can be declared again as it is."""
    prefix = caller.prefix
    options: dict[str, Any] = dict(view.spec.start.options)
    if options.get("concurrency_key"):
        options["concurrency_key"] = options["concurrency_key"].removeprefix(prefix)
    start: Start = replace(view.spec.start, options=options)
    if isinstance(start, StartWorkflow):
        start = replace(start, workflow=start.workflow.removeprefix(prefix))
    name = view.name.removeprefix(prefix)
    return replace(view, name=name, spec=replace(view.spec, name=name, start=start))


async def emit(caller: Caller, request: requests.EmitEvent) -> int:
    """Send an event to the tenant's triggers and waiting steps. It is logged if a step accepts it."""
    records = caller.audit_records("emit", f"all runs {event_summary(request.name, request.data)}")
    tenant = caller.tenant_filter(request.tenant)
    checked = replace(request, token=caller.token(request.token), tenant=tenant, audit_records=records)
    return await caller.quotas.charge(caller.identity.tenant, 0, 0, caller.forward, checked)
