"""An event loop on virtual time, and replacements for the scheduler's clock and threads that run on it."""

import asyncio
import selectors
from collections import deque


class _Selector(selectors.SelectSelector):
    now_s = 0.0

    def select(self, timeout=None):
        assert timeout is not None, "every task waits, and no timer is set"
        self.now_s += timeout
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    """Jumps to the next timer instead of waiting for it. It does no I/O, and is also the scheduler's `Clock`."""

    def __init__(self):
        self._timeline = _Selector()
        super().__init__(self._timeline)
        self.call_soon_threadsafe = self.call_soon

    def time(self):
        return self._timeline.now_s

    def now_us(self):
        return 1_800_000_000_000_000 + round(self.time() * 1e6)


class VirtualThread:
    """A `CallThread` whose calls each take a seeded time. They wait while `stalled` is true."""

    def __init__(self, rng):
        self._rng, self._jobs = rng, deque()
        self.stalled = False

    def start(self):
        pass

    def stop(self):
        pass

    def call(self, function, *arguments):
        future = asyncio.get_running_loop().create_future()
        self._jobs.append((future, function, arguments))
        if len(self._jobs) == 1:
            self._later()
        return future

    def _later(self):
        slow = self.stalled or self._rng.random() < 0.02
        asyncio.get_running_loop().call_later(self._rng.uniform(0.001, 0.5 if slow else 0.02), self._run)

    def _run(self):
        if not self.stalled:
            future, function, arguments = self._jobs.popleft()
            try:
                value = function(*arguments)
            except Exception as error:  # noqa: BLE001  # passed to the caller
                _ = future.done() or future.set_exception(error)
            else:
                _ = future.done() or future.set_result(value)
        if self._jobs:
            self._later()
