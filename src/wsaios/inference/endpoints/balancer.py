"""Choose among the endpoints of a model by weight, with a circuit breaker for each.

A call *hangs* if it times out or gets status 504, or if its caller leaves after a long silence; see `failover`.
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager
from typing import Final

FAILURES_TO_OPEN: Final = 5
OPEN_S: Final = 10.0
MAX_OPEN_S: Final = 300.0


class _CallCount:
    """Counts the calls in flight at one endpoint. Each of them enters it as a context manager."""

    def __init__(self) -> None:
        self.calls = 0

    def __enter__(self) -> None:
        self.calls += 1

    def __exit__(self, *_: object) -> None:
        self.calls -= 1


class Balancer:
    """Orders endpoints, identified by their index, for each request.

    A circuit opens after `FAILURES_TO_OPEN` consecutive failures. One request in every `OPEN_S` seconds then probes the
    endpoint, and a success closes the circuit. Requests are spread by smooth weighted round robin, as in nginx.

    Probing an endpoint that hangs costs a caller its whole timeout. So such an endpoint gets one call at a time, and
    while another one works, each probe that hangs doubles the pause, up to `MAX_OPEN_S`.

    Endpoints with the same model and the same weight are interchangeable, so among them the one with the fewest calls
    in flight comes first. Together they keep their share of the requests.
    """

    def __init__(self, weights: Sequence[float], models: Sequence[str], now_s: Callable[[], float]) -> None:
        self._weights = weights
        self._groups = list(zip(models, weights, strict=True))
        self._in_flight = [_CallCount() for _ in weights]
        self._now_s = now_s
        self._credit = [0.0] * len(weights)
        self._failures = [0] * len(weights)
        self._probe_at_s = [0.0] * len(weights)
        self._pauses_s = [OPEN_S] * len(weights)
        self._hanging: set[int] = set()
        self._probed: set[int] = set()

    def order(self, skipped: Collection[int] = ()) -> tuple[list[int], list[int]]:
        """Return the available endpoints in the order in which to try them, and those whose circuit is open."""
        now_s = self._now_s()
        weights = self._weights
        every = sorted(
            (index for index in range(len(weights)) if index not in skipped), key=lambda index: -weights[index]
        )
        unavailable = [index for index in every if self._is_open(index) and not self._may_probe(index, now_s)]
        available = [index for index in every if index not in unavailable]
        if weighted := [index for index in available if weights[index]]:
            for index in weighted:
                self._credit[index] += weights[index]
            first = max(weighted, key=self._credit.__getitem__)
            self._credit[first] -= sum(weights[index] for index in weighted)
            available.sort(key=lambda index: index != first)
        return self._least_busy_first(available), unavailable

    def in_flight(self, index: int) -> AbstractContextManager[None]:
        """Count a call at an endpoint during the block."""
        return self._in_flight[index]

    def has_calls(self, index: int) -> bool:
        """Return whether any call is in flight at an endpoint."""
        return self._in_flight[index].calls > 0

    def started(self, index: int) -> None:
        """Record that a request is being sent. If it is a probe, other requests keep avoiding the endpoint."""
        if self._is_open(index):
            self._probed.add(index)
            self._probe_at_s[index] = self._now_s() + self._pauses_s[index]

    def succeeded(self, index: int) -> None:
        """Record that an endpoint works, and close its circuit."""
        self._failures[index] = 0
        self._pauses_s[index] = OPEN_S
        self._probed.discard(index)

    def failed(self, index: int, *, hung: bool = False) -> bool:
        """Record a failure, and return whether it opened the circuit. A call has `hung` if no response came in time."""
        self._failures[index] += 1
        if hung:
            self._hanging.add(index)
        else:
            self._hanging.discard(index)
        if not hung or all(map(self._is_open, range(len(self._weights)))):
            self._pauses_s[index] = OPEN_S
        elif index in self._probed:
            self._pauses_s[index] = min(2 * self._pauses_s[index], MAX_OPEN_S)
        self._probed.discard(index)
        self._probe_at_s[index] = self._now_s() + self._pauses_s[index]
        return self._failures[index] == FAILURES_TO_OPEN

    def _may_probe(self, index: int, now_s: float) -> bool:
        return now_s >= self._probe_at_s[index] and not (index in self._hanging and self.has_calls(index))

    def _least_busy_first(self, order: list[int]) -> list[int]:
        """Sort the endpoints of each group among the places that the group has in `order`."""
        members: dict[tuple[str, float], list[int]] = {}
        for index in sorted(order, key=lambda index: self._in_flight[index].calls):
            members.setdefault(self._groups[index], []).append(index)
        return [members[self._groups[index]].pop(0) for index in order]

    def _is_open(self, index: int) -> bool:
        return self._failures[index] >= FAILURES_TO_OPEN
