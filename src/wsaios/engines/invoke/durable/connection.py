"""Send the requests of a durable function, and have it suspended when all it does is wait."""

import asyncio
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final, NoReturn, Protocol

from wsaios.engines.invoke.durable.order import let_others_react
from wsaios.engines.invoke.durable.timers import has_timer
from wsaios.engines.invoke.owner import Owner
from wsaios.kernel.durable import StepRecord
from wsaios.kernel.errors import Fenced, Interrupted, LedgerUnavailable, NotPossible, NotRunning, Unacknowledged
from wsaios.kernel.ports.engine import Attempt
from wsaios.scheduler.api.requests import AwaitStep, Request, StopAwaiting, SuspendCall

SETTLE_S: Final = 0.1
"""How long a function must have done nothing but wait before it is suspended."""
_RETRY_S: Final = 0.2
_CANCEL_S: Final = 0.5
_MAX_WITHOUT_SLOT: Final = 100
_without_slot: Final[set[tuple[int, int, str]]] = set()
"""The task, fence and name of the steps in this process that wait without a slot."""
_TRANSIENT: Final = (Unacknowledged, LedgerUnavailable, Interrupted)


class RunningCall(Protocol):
    """The call of a durable function."""

    cancelled: bool


class Connection:
    """The requests of one attempt.

    The function never sees that the ledger is away, because it could catch such an error and take another path. When
    the attempt is over, the function is cancelled.

    Attributes:
        over: The scheduler has said that the attempt is over.
        suspend_after_s: As in `StepPage`.
    """

    def __init__(self, owner: Owner, attempts: Sequence[Attempt], call: RunningCall) -> None:
        self._ref = attempts[0].task, attempts[0].fence
        self.over = False
        self.suspend_after_s: float | None = None
        self._owner = owner
        self._call = call
        self._attempts = attempts
        self._working = 0
        self._waiting: set[str] = set()
        self._short_waits = 0
        self._timer: asyncio.TimerHandle | None = None
        self._background: set[asyncio.Task[None]] = set()

    async def ask(self, request: Request[Any]) -> Any:
        """Return the answer to a request, which is repeated until there is one."""
        answer = await self._answer(request)
        return await self._end() if answer is None else answer

    async def wait(self, request: AwaitStep) -> StepRecord:
        """Return a step when it has ended. The call may be suspended meanwhile."""
        wait, after_s = request.wait, self.suspend_after_s or 0.0
        short = wait.kind != "wait_for" and (wait.seconds is None or wait.seconds < after_s)
        self._waiting.add(wait.name)
        self._short_waits += short
        self._changed()
        # A call that is about to be suspended keeps its slot if many are, so that no more start than memory can hold.
        releases = short or self.suspend_after_s is None or len(_without_slot) < _MAX_WITHOUT_SLOT
        if releases:
            self._release_slot(wait.name, released=True)
        try:
            step: StepRecord = await self.ask(request)
        except asyncio.CancelledError:
            if wait.kind == "wait_for" and not self.over:
                self._start(self._stop_awaiting(wait.name))
            raise
        finally:
            if releases:
                self._release_slot(wait.name, released=False)
            self._waiting.remove(wait.name)
            self._short_waits -= short
            self._changed()
        return step

    @contextmanager
    def working(self) -> Iterator[None]:
        """Keep the call from being suspended."""
        self._working += 1
        self._changed()
        try:
            yield
        finally:
            self._working -= 1
            self._changed()

    async def _answer(self, request: Request[Any]) -> Any:
        while not self.over:
            try:
                answer = await asyncio.wrap_future(self._owner.ask(self._attempts, request))
            except _TRANSIENT:
                await asyncio.sleep(_RETRY_S)
            except (NotRunning, Fenced):
                self.over = True
            except NotPossible as error:
                if error.verb != "answer":
                    raise
                self.over = True
            else:
                self.over |= answer is None
                return answer
        return None

    async def _end(self) -> NoReturn:
        # The engine is about to cancel the whole call, which `gather(return_exceptions=True)` cannot swallow either.
        await asyncio.sleep(_CANCEL_S)
        raise asyncio.CancelledError

    def _release_slot(self, name: str, *, released: bool) -> None:
        """Give up the call's slot or take it back. Only a lane of coroutines can do that without a suspension."""
        if (track_wait := getattr(getattr(self._call, "lane", None), "track_wait", None)) is not None:
            track_wait(self._call, waiting=released)
            (_without_slot.add if released else _without_slot.discard)((*self._ref, name))

    def _changed(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._waiting and not self._working and not self.over and self.suspend_after_s is not None:
            after_s = max(SETTLE_S, self.suspend_after_s if self._short_waits else 0.0)
            self._timer = asyncio.get_running_loop().call_later(after_s, self._settled)

    def _settled(self) -> None:
        self._timer = None
        self._start(self._suspend())

    def _start(self, work: Awaitable[None]) -> None:
        task = asyncio.ensure_future(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)

    async def _suspend(self) -> None:
        await let_others_react()
        # A call that keeps its slot while it waits for a child must be suspended, because the child may need that slot.
        blocks_child = self._short_waits and not hasattr(getattr(self._call, "lane", None), "track_wait")
        if self._timer is None and self._waiting and not self._working:
            if blocks_child or not has_timer(self._call):
                await self._answer(SuspendCall(*self._ref, sorted(self._waiting)))
            self._changed()

    async def _stop_awaiting(self, name: str) -> None:
        if name not in self._waiting:
            with suppress(NotPossible):
                await self._answer(StopAwaiting(*self._ref, name))
