"""What one worker can run, and how much of it is in use."""

from collections import Counter
from typing import Final

from wsaios.engines.gpus import Gpus
from wsaios.engines.remote.messages import Load, Registration
from wsaios.kernel.ports.engine import Work
from wsaios.kernel.tasks.limit import GPU, MILLION, TASKS, amounts
from wsaios.kernel.tasks.task import MODEL

ISOLATING_DEATHS: Final = 2
"""A call is isolated once this many workers have died under it. One death is usually the machine's fault."""
_NARROWING: Final = 8
"""Each of these deaths divides the number of calls that the call's worker may run by this."""


class Capacity:
    """Accounts for a worker's slots, resources and GPUs.

    Attributes:
        resources: Millionths by unit. The label ``zone=eu`` is the unit ``zone=eu``, with one for each slot.
        limits: The most calls at a time, for the handlers that have such a limit.
        busy: The calls that hold a slot.
        lent: The calls that wait with `keep_slot`. They are not `busy`, but only models may use their slots.
        prefetch: By handler, how many short calls may wait on the worker beyond its slots.
        isolated: The `worker_deaths` of each isolated call that holds a slot.
    """

    def __init__(self, worker: str, registration: Registration) -> None:
        self.worker = worker
        self.load = Load()
        self.busy = 0
        self.lent: set[object] = set()
        self.prefetch: dict[str, int] = {}
        self.isolated: list[int] = []
        self._used: Counter[str] = Counter()
        self._calls: Counter[str] = Counter()
        self._gpus = Gpus()
        self.register(registration)

    def register(self, registration: Registration) -> None:
        """Replace what the worker offers."""
        self.registration = registration
        self.slots = registration.slots
        self.weight = registration.weight
        labels = {f"{name}={value}": float(self.slots) for name, value in registration.labels.items()}
        self.resources = dict(amounts({**labels, **registration.resources}))
        self._gpus.count = self.resources.get(GPU, 0) // MILLION
        self.limits = {
            name: int(offer.spec.limit.running[TASKS])
            for name, offer in registration.handlers.items()
            if offer.spec.limit is not None and TASKS in offer.spec.limit.running and not registration.shares_limits
        }

    def suits(self, work: Work) -> bool:
        """Return whether the worker has the call's handler, labels and resources, in use or not."""
        return work.handler in self.registration.handlers and (
            not work.resources or all(amount <= self.resources.get(unit, 0) for unit, amount in work.resources)
        )

    def has_room(self, work: Work) -> bool:
        """Return whether a call that suits the worker can be sent to it now."""
        handler = work.handler
        kept = self._unused_lent_slots() if self.lent and not handler.startswith(MODEL) else 0
        if self.busy + kept >= self.slots + self.prefetch.get(handler, 0):
            return False
        if self.isolated or work.worker_deaths >= ISOLATING_DEATHS:
            steps = max([work.worker_deaths, *self.isolated]) - ISOLATING_DEATHS + 1
            if self.busy >= max(1, self.slots // _NARROWING**steps):
                return False
        if handler in self.limits and self._calls[handler] >= self.limits[handler]:
            return False
        return not work.resources or all(
            bool(self._gpus.find(amount)) if unit == GPU else self._used[unit] + amount <= self.resources[unit]
            for unit, amount in work.resources
        )

    def is_running(self, handler: str) -> bool:
        """Return whether the worker holds a call of this handler, other than one that waits for other tasks."""
        return self._calls[handler] > 0

    def take(self, work: Work) -> None:
        """Reserve a call's resources, but not its slot. Its attempts are given their GPUs unless they have some."""
        self._calls[work.handler] += 1
        for unit, amount in work.resources:
            self._used[unit] += amount
            if unit == GPU:
                gpus = work.attempts[0].gpus or self._gpus.find(amount)
                self._gpus.take(gpus, amount)
                for attempt in work.attempts:
                    attempt.gpus = gpus

    def count_call(self, handler: str, change: int) -> None:
        """Change the number of a handler's calls that count towards its limit."""
        self._calls[handler] += change

    def release(self, work: Work) -> None:
        """Undo `take`."""
        self._calls[work.handler] -= 1
        for unit, amount in work.resources:
            self._used[unit] -= amount
            if unit == GPU:
                self._gpus.release(work.attempts[0].gpus, amount)

    def _unused_lent_slots(self) -> int:
        model_calls = sum(count for handler, count in self._calls.items() if handler.startswith(MODEL))
        return max(0, len(self.lent) - model_calls)
