"""Cancel, pause, resume and replay work."""

from collections.abc import Awaitable, Callable
from typing import Annotated, Any, Final, get_args

import msgspec

from wsaios.kernel.ports.events import Scope, Verb
from wsaios.scheduler.api import requests
from wsaios.server.access.identity import Role
from wsaios.server.rest.models import Body
from wsaios.server.rest.parameters import Name, number_in_path
from wsaios.server.rest.routing import Call, Routes

routes: Final = Routes("control")


class Reason(Body):
    """Why work is cancelled or paused; its history keeps it."""

    reason: Annotated[str, msgspec.Meta(max_length=1000)] = ""


class Retry(Body):
    """Where to run a finished run again from; by default, from its failed steps. `latest` takes the latest version."""

    from_step: Name | None = None
    latest: bool = False


class Replay(Reason):
    """Where to run a durable function again from; by default, from its failed step."""

    from_step: Name | None = None


class NewState(msgspec.Struct):
    """The state of a task or run after the operation."""

    id: str
    state: str


class Affected(msgspec.Struct):
    """How many tasks were cancelled or replayed; for a pause or a resume 1, or 0 if the batch has finished."""

    count: int


def _declare(verb: Verb) -> None:
    async def act(call: Call, scope: Scope, body: Reason) -> str | int:
        return await call.guard.ask(requests.ActOn(verb, scope, body.reason))

    async def task(call: Call, task_id: str, body: Reason) -> NewState:
        return NewState(task_id, str(await act(call, Scope("task", number_in_path(task_id, "task")), body)))

    async def from_step(call: Call, task_id: str, body: Replay) -> NewState:
        scope = Scope("task", number_in_path(task_id, "task"), body.from_step or "")
        return NewState(task_id, str(await act(call, scope, body)))

    async def run(call: Call, run_id: str, body: Reason) -> NewState:
        return NewState(run_id, str(await act(call, Scope("run", number_in_path(run_id, "run")), body)))

    async def batch(call: Call, batch_id: str, body: Reason) -> Affected:
        return Affected(int(await act(call, Scope("batch", number_in_path(batch_id, "batch")), body)))

    async def lane(call: Call, name: Name, body: Reason) -> Affected:
        return Affected(int(await act(call, Scope("lane", name=name), body)))

    async def everything(call: Call, body: Reason) -> Affected:
        return Affected(int(await act(call, Scope("all"), body)))

    from_step.__name__ = task.__name__
    role = Role.SUBMITTER if verb == "cancel" else Role.OPERATOR
    targets: list[tuple[str, Callable[..., Awaitable[Any]], str, Role]] = [
        ("/tasks/{task_id}", from_step if verb == "replay" else task, "a task", role),
        ("/batches/{batch_id}", batch, "a batch", role),
        ("/lanes/{name}", lane, "the tasks of a lane", Role.ADMIN),
        ("/all", everything, "all tasks", Role.ADMIN),
    ]
    if verb != "replay":
        targets.append(("/runs/{run_id}", run, "a run", role))
    for path, function, what, least in targets:
        function.__name__ = f"{verb}_{function.__name__}"
        function.__doc__ = f"{verb.capitalize()} {what}."
        routes.add("POST", f"{path}/{verb}", least)(function)


for _verb in get_args(Verb):
    _declare(_verb)


@routes.add("POST", "/runs/{run_id}/retry", Role.OPERATOR)
async def retry_run(call: Call, run_id: str, body: Retry) -> NewState:
    """Run the failed steps of a finished run again."""
    scope = Scope("run", number_in_path(run_id, "run"), body.from_step or "")
    return NewState(run_id, str(await call.guard.ask(requests.ActOn("replay", scope, "", body.latest))))
