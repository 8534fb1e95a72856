"""The rules for requests about workflows and their runs.

A tenant's workflows are stored under ``TENANT:NAME``, and shown to it as ``NAME``. Workflows without such a prefix were
published locally or by a global admin: every tenant can run them, and none can change them.
"""

from contextlib import nullcontext, suppress
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from wsaios.definitions.workflow.commands import LOCAL_ONLY
from wsaios.engines.tenant_threads import turn
from wsaios.kernel.errors import Forbidden, InvalidInput, UnknownWorkflow
from wsaios.kernel.ports.trace_context import continued
from wsaios.kernel.reports.search_page import SearchPage, merge_pages
from wsaios.kernel.reports.views import RunView
from wsaios.kernel.tasks.task import DEFAULT_TENANT, MODEL
from wsaios.kernel.workflows.rollout import Rollout
from wsaios.kernel.workflows.run import Published
from wsaios.scheduler import requests
from wsaios.server.access.caller import Caller
from wsaios.server.access.meter import BYTES
from wsaios.server.access.options import check_call, run_options

_SMALL_BYTES: Final = 16 << 10


async def start(caller: Caller, request: requests.RunStart) -> int:
    """Start a run for the caller's tenant, of a definition or of a workflow that it can see."""
    options = run_options(caller, continued(request.options))
    by_tenant = caller.identity.tenant != DEFAULT_TENANT
    checked = replace(request, options=options, token=caller.token(request.token), by_tenant=by_tenant)
    if request.definition:
        checked = replace(checked, definition=_restricted(caller, request.definition))
    else:
        checked = replace(checked, name=await stored_name(caller, request.name))
    size_bytes = len(request.input) + len(request.definition)
    # The scheduler checks a definition in one of the threads that all tenants share.
    async with turn("definition", caller.identity.tenant) if len(request.definition) > _SMALL_BYTES else nullcontext():
        run_id = await caller.quotas.charge(options["tenant"], 1, size_bytes, caller.forward, checked, runs=1)
    caller.remember("run", run_id)
    return run_id


async def publish(caller: Caller, request: requests.PublishOn) -> int:
    """Publish a definition in the tenant's namespace, with the credential as its author."""
    definition = _restricted(caller, request.definition)
    checked = replace(request, definition=definition, who=caller.identity.subject, by_tenant=not caller.is_global)
    async with turn("definition", caller.identity.tenant):
        if not caller.is_global:
            await caller.quotas.count(caller.identity.tenant, BYTES, len(definition))
        return await caller.forward(checked)


async def roll_out(caller: Caller, request: requests.StartRollout) -> Rollout:
    """Start a rollout as a global admin, with the credential as its author."""
    caller.require_global()
    definition = _restricted(caller, request.definition)
    return await caller.forward(replace(request, definition=definition, who=caller.identity.subject))


def name_in(request: requests.PublishOn | requests.StartRollout) -> str:
    """Return the name in a definition that has been accepted."""
    return str(msgspec.json.decode(request.definition)["name"])


def _restricted(caller: Caller, content: bytes) -> bytes:
    """Check the names in a definition, and return it marked so that no scheduler ever imports one of them.

    A value of the wrong type is left for the scheduler, which reports all flaws of the definition.
    """
    try:
        definition = msgspec.json.decode(content, type=dict[str, Any])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise InvalidInput("definition", f"must be a JSON object: {error}") from None
    name = definition.get("name")
    steps = definition.get("steps")
    if isinstance(name, str):
        if ":" in name and not caller.is_global:
            raise InvalidInput("name", f"must not contain a colon: {name!r:.80}")
        definition["name"] = caller.prefix + name
    if isinstance(steps, list):
        for step in steps:
            if isinstance(step, dict):
                _check_step(caller, step)
    return msgspec.json.encode({**definition, "imports": False})


def _check_step(caller: Caller, step: dict[str, Any]) -> None:
    if "command" in step:
        raise Forbidden(LOCAL_ONLY)
    child = step.get("workflow")
    if isinstance(child, str) and ":" in child and not caller.is_global:
        raise UnknownWorkflow(child[:200])
    model = step.get("model")
    then = step.get("then")
    priority = step.get("priority")
    names = [step.get("handler"), isinstance(model, str) and MODEL + model, *(then if isinstance(then, list) else ())]
    if isinstance(cheap := step.get("cheap_model"), str):
        names.append(MODEL + cheap.removeprefix(MODEL))
    check_call(caller, [name for name in names if isinstance(name, str)], step)
    limited = caller.quotas.of(caller.identity.tenant).max_priority is not None
    if limited and isinstance(priority, int | float) and priority > 0:
        raise Forbidden("a step's priority is added to the run's, so with a highest priority it must not be above 0")


async def stored_name(caller: Caller, name: str) -> str:
    """Return the stored name of the tenant's workflow `name` or, if there is none, of the shared one.

    Raises:
        UnknownWorkflow: the name has a tenant's prefix.
    """
    if caller.is_global:
        return name
    if ":" in name:
        raise UnknownWorkflow(name)
    with suppress(UnknownWorkflow):
        return (await caller.forward(requests.PublishedOf(caller.prefix + name))).name
    return name


async def published(caller: Caller, request: requests.PublishedOf) -> Published:
    """Return the versions of the tenant's workflow, or of the shared one."""
    workflow = await caller.forward(requests.PublishedOf(await stored_name(caller, request.name)))
    return replace(workflow, name=request.name)


async def all_published(caller: Caller, request: requests.ListPublished) -> list[Published]:
    """List the tenant's workflows, and the shared ones that have other names."""
    workflows = await caller.forward(request)
    visible = {workflow.name: workflow for workflow in workflows if ":" not in workflow.name}
    visible |= {
        workflow.name.removeprefix(caller.prefix): workflow
        for workflow in workflows
        if workflow.name.startswith(caller.prefix)
    }
    return [replace(visible[name], name=name) for name in sorted(visible)]


async def route(caller: Caller, request: requests.RouteOn) -> Published:
    """Split the runs of one of the tenant's own workflows between its versions."""
    name = await stored_name(caller, request.name)
    if (await caller.forward(requests.PublishedOf(name))).reserved or not name.startswith(caller.prefix):
        caller.require_global()
    return replace(await caller.forward(replace(request, name=name)), name=request.name)


async def definition_of(caller: Caller, request: requests.RunDefinition) -> bytes:
    """Return a definition, unless it is another tenant's."""
    content = await caller.forward(request)
    if caller.is_global:
        return content
    definition = msgspec.json.decode(content)
    definition["name"] = definition["name"].removeprefix(caller.prefix)
    if ":" in definition["name"]:
        raise InvalidInput("version", f"this ledger has no definition of version {request.version}")
    return msgspec.json.encode(definition)


async def run_status(caller: Caller, request: requests.RunStatus) -> RunView:
    """Return the status of one of the tenant's runs."""
    return _shown(caller, await caller.status("run", request.run))


async def run_end(caller: Caller, request: requests.RunEnd) -> RunView:
    """Wait for one of the tenant's runs."""
    await caller.check_run(request.run)
    return _shown(caller, await caller.forward(request))


async def runs(caller: Caller, request: requests.ListRuns) -> list[RunView]:
    """List the tenant's runs."""
    tenant = caller.tenant_filter(request.tenant)
    views: list[RunView] = []
    for workflow in _stored_names(caller, request.workflow):
        page = await caller.forward(replace(request, tenant=tenant, workflow=workflow))
        views += page
    return [_shown(caller, view) for view in sorted(views, key=lambda view: view.id, reverse=True)[: request.limit]]


async def search_runs(caller: Caller, request: requests.SearchRuns) -> SearchPage[RunView]:
    """Search the tenant's runs."""
    listing = replace(request.listing, tenant=caller.tenant_filter(request.listing.tenant))
    pages = [
        await caller.forward(replace(request, listing=replace(listing, workflow=workflow)))
        for workflow in _stored_names(caller, listing.workflow)
    ]
    page = merge_pages(pages, listing.limit, newest_first=True)
    return replace(page, items=[_shown(caller, view) for view in page.items])


def _stored_names(caller: Caller, workflow: str) -> set[str]:
    """Return the names to filter by. The tenant's own workflow and a shared one can have the same name."""
    return {workflow, workflow and caller.prefix + workflow}


def _shown(caller: Caller, view: RunView) -> RunView:
    return replace(view, workflow=view.workflow.removeprefix(caller.prefix))


async def signal(caller: Caller, request: requests.SignalOn) -> int:
    """Send an event to one of the tenant's runs, or to all of them."""
    if request.run:
        await caller.check_run(request.run)
    tenant = caller.tenant_filter(request.tenant)
    return await caller.forward(replace(request, token=caller.token(request.token), tenant=tenant))
