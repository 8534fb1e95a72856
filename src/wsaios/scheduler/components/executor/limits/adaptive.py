"""A concurrency limit that adapts to a service's rate-limit responses."""

from wsaios.kernel.limit import Learn

_PAUSE_US = 1_000_000
_ROOM_LEFT = 2.0
"""The limit grows only while usage is within this margin: 1 for a round's growth, 1 for the limit's fractional part."""
_NEAR = 0.75
_NEAR_GROWTH = 0.125
"""The growth per round, from `_NEAR` times the limit at the last cut until that limit is passed."""


class AdaptiveLimit:
    """A concurrency limit with additive increase and multiplicative decrease, each applied once per round of calls.

    While the limit is in full use, each success adds 1/allowed, so a whole round adds 1. A refusal cuts the limit.
    Refusals of calls that started before the cut do not cut it again, as in congestion control (Jacobson, "Congestion
    Avoidance and Control", 1988). No call starts before `closed_us`, the end of the wait that the service requested
    (`Retry-After`, RFC 9110, section 10.2.3). The learned value is not stored, so a restart resets it.

    Growth is slower near the limit that was last refused, so that the next refusal comes later, as in CUBIC (RFC 9438).
    """

    __slots__ = ("_allowed", "_cut_us", "_refused_level", "closed_us", "how")

    def __init__(self, how: Learn) -> None:
        self.how = how
        self._allowed = float(min(how.most, max(how.least, how.start)))
        self._cut_us = -1
        self._refused_level = 0.0
        self.closed_us = 0

    @property
    def allowed(self) -> int:
        """The number of calls that may run at once."""
        return int(self._allowed)

    def succeeded(self, running: int) -> None:
        """Record a call that succeeded while `running` calls were in flight."""
        if running + _ROOM_LEFT >= self._allowed:
            growth = _NEAR_GROWTH if _NEAR * self._refused_level <= self._allowed < self._refused_level + 1 else 1.0
            self._allowed = min(float(self.how.most), self._allowed + growth / max(1, self.allowed))

    def refused(self, began_us: int, now_us: int, wait_us: int) -> None:
        """Record that the service refused a call that started at `began_us`, and asked to wait `wait_us`."""
        if not wait_us and self._allowed <= self.how.least:
            # The limit is already at its minimum. Pause instead, or each waiting task would be refused in turn.
            wait_us = _PAUSE_US
        self.closed_us = max(self.closed_us, now_us + wait_us)
        if began_us > self._cut_us:
            self._refused_level = self._allowed
            self._allowed = max(float(self.how.least), self._allowed * self.how.cut)
            self._cut_us = now_us

    def inherit(self, old: "AdaptiveLimit") -> None:
        """Take over the requested wait of a previous limit, and its learned value if the settings are the same."""
        self.closed_us = old.closed_us
        if old.how == self.how:
            self._allowed = old._allowed  # noqa: SLF001  # same class
            self._cut_us = old._cut_us  # noqa: SLF001  # same class
            self._refused_level = old._refused_level  # noqa: SLF001  # same class
