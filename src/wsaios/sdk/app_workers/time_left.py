"""Keep a worker's parent informed of when all of its calls will have timed out.

The parent must know that in advance, because a native call that holds the interpreter's lock stops all messages.
"""

import math
import time
from collections.abc import Callable, Sequence

from wsaios.engines.invoke.execution import Execution
from wsaios.engines.local.engine import LocalEngine
from wsaios.kernel.ports.engine import Work


class TimeLeft:
    """Sends an upper bound in seconds whenever it changes. It is infinite while any call has no timeout.

    Attributes:
        engines: The engines of all lanes.
    """

    def __init__(self, send: Callable[[float], None]) -> None:
        self.engines: list[LocalEngine] = []
        self._send = send
        self._sent_s = math.inf
        self._has_timeouts = False

    def update(self, starting: Sequence[Work]) -> None:
        """Lower the bound for the calls that have ended, and raise it for those that are about to start."""
        timeouts = [work.timeout_s or math.inf for work in starting]
        self._has_timeouts = self._has_timeouts or any(map(math.isfinite, timeouts))
        if not self._has_timeouts:
            return
        if running := {run.work.timeout_s or math.inf for engine in self.engines for run in engine.executions()}:
            timeouts.append(min(self._sent_s, max(running)))
        # Between two calls the bound stays, so that a series of like calls needs no messages.
        self._publish(max(timeouts, default=self._sent_s))

    def refresh(self) -> None:
        """Deduct the time that the calls have run. Call it at each heartbeat."""
        runs = [run for engine in self.engines for run in engine.executions()]
        self._has_timeouts = any(run.work.timeout_s for run in runs)
        self._publish(max(map(_left_s, runs), default=math.inf))

    def _publish(self, left_s: float) -> None:
        if left_s != self._sent_s:
            self._sent_s = left_s
            self._send(left_s)


def _left_s(run: Execution) -> float:
    timeout_s = run.work.timeout_s
    if timeout_s is None:
        return math.inf
    if run.overdue:
        return 0.0
    # The timeout of a durable function can start anew at any time, and that of a queued call has not started.
    if run.handler.context is not None or run.timer is None or not (run.begun_s or run.task):
        return timeout_s
    ends_s = run.begun_s + timeout_s if run.begun_s else run.timer[0]
    return max(0.0, ends_s - time.monotonic())
