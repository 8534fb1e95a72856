"""The warnings for a caller who retries a run or changes a workflow's version, the same in every interface.

They are gathered with the caller's own requests, so they name nothing that the caller may not see.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Any

from wsaios.definitions.triggers.targets import input_flaw
from wsaios.definitions.workflow.plan import plan_of
from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.ports.events import Scope
from wsaios.kernel.workflows.trigger import StartWorkflow
from wsaios.scheduler import requests

Send = Callable[[requests.Request[Any]], Awaitable[Any]]


async def retry_with_warnings(send: Send, scope: Scope, *, latest: bool, keep_steps: bool) -> tuple[str, list[str]]:
    """Retry a run. Return its new state, and the warnings about stored steps that `keep_steps` can't keep."""
    warnings = []
    if keep_steps:
        preview = requests.PreviewRetry(scope.number, scope.name, latest, keep_steps, scope.more_steps)
        try:
            warnings = (await send(preview)).warnings
        except WsaiosError as error:
            # The retry reports its own errors.
            warnings = [f"could not find out whether durable functions start over and repeat stored steps: {error}"]
    return await send(requests.ActOn("replay", scope, "", latest, keep_steps)), warnings


async def trigger_warnings(send: Send, workflow: str, numbers: Iterable[int]) -> list[str]:
    """Return a warning for each trigger whose input one of these published versions refuses."""
    warnings = []
    # The versions are in use already, so the caller must not get an error now.
    with suppress(WsaiosError):
        specs = [view.spec for view in await send(requests.ListTriggers()) if view.state != "done"]
        specs = [spec for spec in specs if isinstance(spec.start, StartWorkflow) and spec.start.workflow == workflow]
        if not specs:
            return []
        published = await send(requests.PublishedOf(workflow))
        for number in numbers:
            content = await send(requests.RunDefinition(published.numbered(number).version))
            plan = await asyncio.to_thread(plan_of, content)
            for spec in specs:
                if flaw := await asyncio.to_thread(input_flaw, spec, plan):
                    cause = f"the trigger {spec.name!r} cannot start {workflow} v{number}: {flaw}"
                    warnings.append(f"{cause}; change the trigger's input, or use another version")
    return warnings
