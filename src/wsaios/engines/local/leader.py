"""The `Leader` of calls whose engine is in the scheduler's process."""

import asyncio
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import Any

from msgspec.structs import replace

from wsaios.engines.invoke.execution import Execution
from wsaios.engines.invoke.leader import Leader
from wsaios.engines.local.blocked_calls import BlockedCalls
from wsaios.engines.local.coroutine_lane import CoroutineLane
from wsaios.engines.local.open_undos import follow_undos
from wsaios.engines.local.parking import ParkedCalls
from wsaios.engines.local.plain_waits import PlainWaits
from wsaios.engines.local.tracker import Tracker
from wsaios.kernel.ports.component_calls import ComponentCall
from wsaios.kernel.ports.engine import Attempt
from wsaios.scheduler.api.calls import CallDispatcher
from wsaios.scheduler.requests import AwaitStep, CallComponent, ParkCall, Request, ResumeCall


class LocalLeader(Leader):
    """Answers requests on the scheduler's event loop. Create it there.

    A call of the state is answered without waiting for its commit: these attempts do not outlive the scheduler, and
    their outcomes are committed no earlier than their writes.
    """

    in_process = True

    def __init__(
        self, dispatcher: CallDispatcher, call_component: Callable[[ComponentCall], bytes], tracker: Tracker
    ) -> None:
        self._dispatcher = dispatcher
        self._call_component = call_component
        self._tracker = tracker
        self._thread = threading.get_ident()
        tracker.thread_waits = self._blocked = BlockedCalls(tracker)
        self._plain_waits = PlainWaits(tracker)
        self._parking = ParkedCalls(tracker)

    @property
    def is_reachable(self) -> bool:
        """Whether this is the process that runs the calls, and not a fork of it."""
        return not self._tracker.is_forked

    def ask[A](self, attempts: Sequence[Attempt], request: Request[A], *, keeps_slot: bool = False) -> Future[A]:
        """Send a request to the dispatcher."""
        self._tracker.check_usable("this call's context")
        if (refusal := self._parking.refusal(request)) is not None:
            return refusal
        future = asyncio.run_coroutine_threadsafe(self._answer(attempts, request), self._tracker.loop)
        self._parking.follow(request, future)
        follow_undos(self._tracker, request, future)
        run = self._blocked_by(attempts, request)
        if run is None or keeps_slot:
            return future
        if isinstance(request, AwaitStep) and request.wait.kind in {"call", "call_many"}:
            self._plain_waits.release_slot(run.keys[0], request, future)
        else:
            self._blocked.track_wait(run, waiting=True)
            future.add_done_callback(lambda _: self._blocked.track_wait(run, waiting=False))
        return future

    def ask_async[A](
        self,
        attempts: Sequence[Attempt],
        request: Request[A],
        *,
        keeps_slot: bool = False,
        is_alone: Callable[[str], bool] | None = None,
    ) -> asyncio.Future[A]:
        """Send a request. On the scheduler's loop, avoid a thread-safe future, which wakes that loop twice.

        As with `ask`, the dispatcher gets the request two iterations later, even if it is cancelled at once. By then,
        a function that has returned because of an expired timeout is over, and starts no child.
        """
        loop = self._tracker.loop
        is_followed = isinstance(request, ParkCall | ResumeCall) or self._blocked_by(attempts, request) is not None
        if is_followed or asyncio.get_running_loop() is not loop:
            return super().ask_async(attempts, request, keeps_slot=keeps_slot)
        self._tracker.check_usable("this call's context")
        # The caller does not await the task itself, so that its cancellation need not wait for the dispatcher.
        answer: asyncio.Future[A] = loop.create_future()

        async def settle() -> None:
            sent: Request[Any] = request
            if isinstance(sent, AwaitStep) and is_alone is not None:
                sent = replace(sent, is_alone=is_alone(sent.wait.name))
            try:
                value = await self._answer(attempts, sent)
            except Exception as error:  # noqa: BLE001  # passed to the caller through the future
                if not answer.done():
                    answer.set_exception(error)
            else:
                if not answer.done():
                    answer.set_result(value)

        def start() -> None:
            task = loop.create_task(settle())
            answer.add_done_callback(lambda _: task.cancel())
            task.add_done_callback(lambda _: answer.cancel())

        loop.call_soon(start)
        return answer

    def wait_in_slot(self, attempts: Sequence[Attempt], *, for_model: bool) -> Future[None]:
        """Report that the call waits, until the returned future is cancelled."""
        return self._blocked.begin((attempts[0].task, attempts[0].fence), for_model=for_model)

    def result_of[A](self, future: Future[A]) -> A:
        """Block until a request is answered."""
        return future.result()

    def call_component(self, _attempts: Sequence[Attempt], call: ComponentCall, /) -> bytes:
        """Call the method on the event loop. Like ``scheduler.state``, this also works after the call has ended."""
        self._tracker.check_usable("context.state")
        if threading.get_ident() == self._thread:
            return self._call_component(call)

        async def answer() -> bytes:
            return self._call_component(call)

        return asyncio.run_coroutine_threadsafe(answer(), self._tracker.loop).result()

    def _blocked_by(self, attempts: Sequence[Attempt], request: Request[Any]) -> Execution | None:
        """Return the call in a thread or process, if it is one, that this request keeps waiting for other work."""
        run = self._tracker.running.get((attempts[0].task, attempts[0].fence)) if request.waits else None
        return None if run is None or isinstance(run.lane, CoroutineLane) else run

    async def _answer(self, attempts: Sequence[Attempt], request: Request[Any]) -> Any:
        if isinstance(request, CallComponent):
            self._dispatcher.caller(attempts, self._tracker.holds)
            return self._call_component(request.call)
        return await self._dispatcher.ask(attempts, self._tracker.holds, request)
