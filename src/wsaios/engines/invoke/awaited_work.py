"""Find out which work the request of a running call waits for."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

from wsaios.definitions.calls import stages_of
from wsaios.engines.invoke.leader import Leader
from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.functions.durable import ModelWait
from wsaios.kernel.ids import IdRange
from wsaios.kernel.ports.engine import Attempt
from wsaios.kernel.reports.views import BatchView, RunView, Status
from wsaios.kernel.tasks.task import MODEL
from wsaios.scheduler import requests
from wsaios.scheduler.requests import AwaitStep, Request

WorkView = Status | BatchView | RunView


def model_wait_of(request: AwaitStep, *, keeps_slot: bool = True) -> ModelWait | None:
    """Describe the child of a step, or return None unless only models run it. Raises `InvalidInput`."""
    handler = request.wait.subject
    options = request.options
    if request.wait.kind not in {"call", "call_many"} or not handler.startswith(MODEL):
        return None
    if not all(stage.handler.startswith(MODEL) for stage in stages_of(handler, options.get("then") or ())):
        return None
    resources = options.get("resources")
    units = tuple(map(str, resources)) if isinstance(resources, Mapping) else None
    return ModelWait(handler, str(options.get("concurrency_key") or ""), units, keeps_slot)


async def awaits_models(leader: Leader, attempts: Sequence[Attempt], request: Request[Any]) -> bool:
    """Return whether a request waits for calls of models, and for nothing else."""
    if not isinstance(request, AwaitStep):
        return are_models(await awaited_work(leader, attempts, request))
    try:
        return model_wait_of(request) is not None
    except WsaiosError:
        return False


async def awaited_work(leader: Leader, attempts: Sequence[Attempt], request: Request[Any]) -> list[WorkView]:
    """Return the status of the work that a request waits for; none if the call's scheduler does not show it all."""
    try:
        answers = [asyncio.wrap_future(leader.ask(attempts, question)) for question in _status_requests(request)]
        return list(await asyncio.gather(*answers))
    except WsaiosError:
        return []


def are_models(work: Sequence[WorkView]) -> bool:
    """Return whether there is work, and only models run it."""
    handlers: list[str] = []
    for view in work:
        if isinstance(view, RunView):
            return False
        handlers.append(view.handler)
        handlers += view.then if isinstance(view, Status) else [queue.handler for queue in view.then]
    return bool(handlers) and all(handler.startswith(MODEL) for handler in handlers)


def _status_requests(request: Request[Any]) -> list[Request[Any]]:
    if isinstance(request, requests.ResultOf):
        return [requests.StatusOf(request.task)]
    if isinstance(request, requests.BatchEnd):
        return [requests.BatchStatusOf(request.batch)]
    if isinstance(request, requests.RunEnd | requests.RunResult):
        return [requests.RunStatus(request.run)]
    if isinstance(request, requests.FollowOpen):
        # A range is one task or a part of one batch, whose last row is the last to leave its first handler.
        return [requests.StatusOf(IdRange(first, length).at(length - 1)) for first, length in request.ranges]
    return []
