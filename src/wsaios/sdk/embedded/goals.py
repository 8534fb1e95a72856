"""``scheduler.goals``: the goal queue, with the calls that must reach the leader from wherever they are made."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from wsaios.bootstrap.wiring import Wiring
from wsaios.engines.invoke.owner import OWNER
from wsaios.engines.local.slot_release import CALL
from wsaios.kernel.errors import UnknownGoal, WsaiosError
from wsaios.kernel.goals.feedback import report_of
from wsaios.kernel.goals.goal import GoalView
from wsaios.kernel.task import DEFAULT_TENANT
from wsaios.scheduler.api import requests
from wsaios.scheduler.api.requests import A, Request
from wsaios.sdk.embedded.loop_binding import LoopBinding
from wsaios.sdk.embedded.shared_components import ComponentProxy
from wsaios.sdk.remote.call_client import current_attempts
from wsaios.sdk.remote.client import Client
from wsaios.sdk.remote.goals import plain_options


class SchedulerGoals(ComponentProxy):
    """Has the methods of `GoalQueue`. `send` answers a request here or, on a standby, passes it to the leader.

    A call on the scheduler's event loop cannot wait for a commit or for the leader. It is checked at once, and stored
    or forwarded right after it returns.
    """

    def __init__(
        self,
        binding: LoopBinding,
        wiring: Wiring,
        url: str,
        send: Callable[[Request[Any]], Coroutine[Any, Any, Any]],
        *,
        is_remote: Callable[[], bool],
        on_standby: Callable[[], bool],
    ) -> None:
        super().__init__(binding, wiring.components, "goals", is_remote)
        self._wiring = wiring
        self._queue = wiring.components.goals
        self._url = url
        self._send = send
        self._on_standby = on_standby
        self._forwarding: asyncio.Task[None] | None = None
        self._forwarding_error: WsaiosError | None = None

    def get(self, goal: str) -> GoalView:
        """Return a goal as a dict; see `GoalQueue.get`."""
        if not self._is_remote():
            return self._binding.run(self._queue.get, goal)
        if not goal:
            raise UnknownGoal(goal)
        return self._ask(requests.ListGoals(goal))[0]

    def update(self, /, goal: str, **options: Any) -> None:
        """Change only these options of a goal; see `GoalQueue.update`."""
        request = requests.UpdateGoal(goal, plain_options(options))
        if self._binding.is_current():
            self._queue.update(goal, **options)
            if self._on_standby():
                self._forward(request)
        elif self._is_remote() or self._binding.is_bound():
            self._ask(request)
        elif self._queue.is_loaded or self._queue.find(goal) is None:
            with Client(self._url) as client:
                client.goals.update(goal, **options)
        else:
            self._queue.update(goal, **options)

    def feedback(self, /, task_id: str, **values: float) -> None:
        """Report values for the cycle of a task or run; see `GoalQueue.feedback`."""
        report = report_of(task_id, values)
        request = requests.GoalFeedback([report], _confining_tenant())
        if self._binding.is_current():
            reads = self._wiring.reads.on_standby() if self._on_standby() else self._wiring.reads.blocking
            accepted = self._wiring.feedback.check_now(report, request.tenant, reads)
            # After a takeover, a report must not overtake those that are still being forwarded.
            if self._on_standby() or (self._forwarding is not None and not self._forwarding.done()):
                self._forward(request)
            else:
                self._wiring.feedback.accept(accepted)
        elif self._is_remote() or self._binding.is_bound():
            if refusals := self._ask(request):
                raise refusals[0].error()
        else:
            with Client(self._url) as client:
                client.goals.feedback(task_id, **values)

    async def wait_forwarded(self, timeout_s: float | None = None) -> WsaiosError | None:
        """Wait until the leader has answered the forwarded calls. Return the error of one that failed, if any."""
        if self._forwarding is not None and not self._forwarding.done():
            await asyncio.wait([self._forwarding], timeout=timeout_s)
        error = self._forwarding_error
        self._forwarding_error = None
        return error

    def _ask(self, request: Request[A]) -> A:
        """Send a request from a worker or from another thread, and block until it is answered."""
        if self._is_remote():
            owner = OWNER.get()
            return owner.result_of(owner.ask(current_attempts(), request))
        answer: A = self._binding.wait_for(self._send, request)
        return answer

    def _forward(self, request: Request[Any]) -> None:
        self._forwarding = asyncio.create_task(self._send_after(self._forwarding, request))

    async def _send_after(self, previous: asyncio.Task[None] | None, request: Request[Any]) -> None:
        if previous is not None and not previous.done():
            await asyncio.wait([previous])
        try:
            answer = await self._send(request)
        except WsaiosError as error:
            self._forwarding_failed(error)
        else:
            if isinstance(request, requests.GoalFeedback) and answer:
                self._forwarding_failed(answer[0].error())

    def _forwarding_failed(self, error: WsaiosError) -> None:
        self._forwarding_error = error
        self._wiring.log.error("the leader has not taken a goal's feedback or update", reason=str(error))


def _confining_tenant() -> str:
    """Return the tenant of the handler that is calling, or an empty string if the caller may act for all tenants."""
    tenant = DEFAULT_TENANT if CALL.get() is None else current_attempts()[0].tenant
    return "" if tenant == DEFAULT_TENANT else tenant
