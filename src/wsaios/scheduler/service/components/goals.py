"""Adding, controlling and inspecting goals from other processes."""

from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from wsaios.definitions.calls import check_integer
from wsaios.kernel.errors import InvalidInput, UnknownGoal
from wsaios.kernel.goals.cycle import CYCLES, Cycle, cycle_key
from wsaios.kernel.goals.feedback import Refusal
from wsaios.kernel.goals.goal import GoalView
from wsaios.kernel.ports.components import Goals
from wsaios.kernel.ports.events import Barrier
from wsaios.kernel.tasks.task import DEFAULT_TENANT, NAME_LENGTH
from wsaios.scheduler import requests
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.components.feedback import FeedbackService
from wsaios.scheduler.service.posting import post
from wsaios.scheduler.service.storage.records import RecordService

_MAX_PAGE: Final = 1000
_MAX_NUMBER: Final = 10**12 - 1


class GoalService:
    """Calls the goal queue, and answers once the change is durable and the goal loop has seen it."""

    def __init__(self, loop: Loop, records: RecordService) -> None:
        self._loop = loop
        self._records = records
        self.queue: Goals | None = None
        self.feedback: FeedbackService | None = None

    async def add(self, request: requests.AddGoal) -> GoalView:
        """Add or update a goal; see `GoalQueue.add`."""
        options = request.options
        if repeated := options.keys() & {"self", "desc", "priority", "cadence_s", "tenant"}:
            raise InvalidInput(f"goal {min(repeated)}", "is not an option")
        tenant = DEFAULT_TENANT if request.tenant is None else request.tenant
        if request.extension and any(
            view["desc"] == request.desc and view["state"] != "abandoned" for view in await self.views("", tenant)
        ):
            options = request.extension
        goal, warning = self._goals().add_for_client(request.desc, request.priority, request.cadence_s, tenant, options)
        view = await self._committed(goal)
        if warning:
            view["warning"] = warning
        return view

    async def update(self, goal: str, options: Mapping[str, Any]) -> GoalView:
        """Change only these options of a goal; see `GoalQueue.update`."""
        if "goal" in options:
            raise InvalidInput("goal", "is not an option")
        self._goals().update(goal, **options)
        return await self._committed(goal)

    async def record_feedback(self, request: requests.GoalFeedback) -> list[Refusal]:
        """Record values for cycles; see `FeedbackService.record`."""
        if self.feedback is None or not self._loop.running():
            raise self._loop.not_running()
        return await self.feedback.record(request.reports, request.tenant, skips_unread=request.skips_unread)

    async def act(self, request: requests.GoalAct) -> GoalView:
        """Pause, resume or finish a goal. `reason` is shown for a pause."""
        act: Callable[[str], None] = getattr(self._goals(), request.verb)
        act(request.goal)
        if request.verb == "pause" and request.reason:
            self._goals().mark(request.goal, "paused", request.reason)
        return await self._committed(request.goal)

    async def views(self, goal: str, tenant: str) -> list[GoalView]:
        """Return one goal or, if `goal` is empty, all. Unless `tenant` is empty, only its goals exist."""
        views = [self._goals().get(goal)] if goal else self._goals().all()
        views = [view for view in views if tenant in {"", view["tenant"]}]
        if goal and not views:
            raise UnknownGoal(goal)
        return views

    async def cycles(self, request: requests.GoalCycles) -> list[Cycle]:
        """Return a goal's cycles with a number below `before` (0 for any), newest first."""
        goal = request.goal
        if len(goal) > NAME_LENGTH or not goal.isprintable():
            raise UnknownGoal(goal[:NAME_LENGTH])
        after = cycle_key(goal, check_integer("before", request.before, 0, _MAX_NUMBER)) if request.before else ""
        limit = check_integer("limit", request.limit, 1, _MAX_PAGE)
        if self.queue is not None and self._loop.running():
            # The goal's view is ahead of the ledger, and may already count a cycle that is being committed.
            await post(self._loop, Barrier)
        records = await self._records.scan(CYCLES, f"{goal}/", after, limit, descending=True)
        return [msgspec.json.decode(record.value, type=Cycle) for record in records]

    def _goals(self) -> Goals:
        if self.queue is None or not self._loop.running():
            raise self._loop.not_running()
        return self.queue

    async def _committed(self, goal: str) -> GoalView:
        queue = self._goals()
        await post(self._loop, Barrier)
        return queue.get(goal)
