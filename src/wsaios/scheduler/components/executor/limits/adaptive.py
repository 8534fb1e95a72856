"""A concurrency limit that adapts to a service's rate-limit responses."""

from typing import Final, NamedTuple

from wsaios.kernel.tasks.limit import Learn

_PAUSE_US: Final = 1_000_000
"""The wait after a refusal that cannot cut the limit, if the service names no wait itself."""
_PROBE_US: Final = 1_000_000
"""In an outage, one call starts after each pause. The others follow if it is not refused within this time."""
_GROWTH_MARGIN: Final = 2.0
"""The limit grows only while usage is within this margin: 1 for a round's growth, 1 for the limit's fractional part."""
_NEAR_FRACTION: Final = 0.75
_NEAR_GROWTH: Final = 0.125
"""The slower growth per round near the limit that was last refused: from `_NEAR_FRACTION` of it until it is passed."""
_LOG_AGAIN_US: Final = 60_000_000


class _BeforeOverload(NamedTuple):
    """What had been learned when a series of overloads began, at `since_us`."""

    since_us: int
    allowed: float
    refused_level: float


class AdaptiveLimit:
    """A concurrency limit with additive increase and multiplicative decrease, each applied once per round of calls.

    While the limit is in full use, each success adds 1/allowed, so a whole round adds 1. A refusal cuts the limit.
    Refusals of calls that started before the cut do not cut it again, as in congestion control (Jacobson, "Congestion
    Avoidance and Control", 1988). No call starts before `closed_us`, the end of the wait that the service requested
    (`Retry-After`, RFC 9110, section 10.2.3). The learned value is not stored, so a restart resets it.

    Growth is slower near the limit that was last refused, so that the next refusal comes later, as in CUBIC (RFC 9438).

    A service that reports an overload although it serves none of our calls has an outage, as while it loads a model.
    That says nothing about its capacity, so the cuts since its first overload are undone.

    The argument `unused` is the number of calls that are reserved for the interactive class but not running. They put
    no load on the service, so cuts and rounds count only the rest of the limit.
    """

    __slots__ = (
        "_allowed",
        "_before_overload",
        "_cut_us",
        "_in_outage",
        "_least",
        "_logged_limit",
        "_logged_us",
        "_probing_until_us",
        "_refused_level",
        "closed_us",
        "how",
    )

    def __init__(self, how: Learn) -> None:
        self.how = how
        self._least = how.least
        self._allowed = float(min(how.most, max(how.least, how.start)))
        # When the limit was last cut or an outage began, and what the limit was before that cut.
        self._cut_us = -1
        self._refused_level = 0.0
        self._before_overload: _BeforeOverload | None = None
        self._in_outage = False
        self._probing_until_us = 0
        self._logged_limit = 0
        self._logged_us = -_LOG_AGAIN_US
        self.closed_us = 0

    @property
    def allowed(self) -> int:
        """The number of calls that may run at once."""
        return int(self._allowed)

    def keep_at_least(self, calls: int) -> None:
        """Never allow fewer calls than this, or than the settings' `least`."""
        self._least = max(self.how.least, calls)
        self._allowed = max(self._allowed, float(self._least))

    def is_probing(self, now_us: int) -> bool:
        """Return whether only one call may run, to find out whether an outage is over."""
        return now_us < self._probing_until_us

    def opens_us(self, running: int) -> int:
        """Return the time before which no call may start beside `running` others."""
        return max(self.closed_us, self._probing_until_us) if running else self.closed_us

    def succeeded(self, running: int, began_us: int, *, unused: int) -> None:
        """Record that a call which started at `began_us` succeeded while `running` calls were in flight."""
        # A service that shuts down still finishes its older calls, so those do not end a series of overloads.
        if self._before_overload is not None and began_us >= self._before_overload.since_us:
            self._end_overloads()
        if running + unused + _GROWTH_MARGIN >= self._allowed:
            near_level = unused + _NEAR_FRACTION * (self._refused_level - unused)
            growth = _NEAR_GROWTH if near_level <= self._allowed < self._refused_level + 1 else 1.0
            self._allowed = min(float(self.how.most), self._allowed + growth / max(1, self.allowed - unused))

    def rate_limited(self, began_us: int, now_us: int, wait_us: int, *, unused: int) -> None:
        """Record that the service refused a call that started at `began_us`, and asked to wait `wait_us`."""
        self._end_overloads()
        self._cut(began_us, now_us, wait_us, unused)

    def overloaded(self, began_us: int, now_us: int, wait_us: int, *, unused: int, alone: bool) -> None:
        """Record a refusal such as status 503. It is `alone` if the service is serving no other call of this limit."""
        if self._before_overload is None:
            self._before_overload = _BeforeOverload(now_us, self._allowed, self._refused_level)
        if not (alone or self._in_outage):
            self._cut(began_us, now_us, wait_us, unused)
            return
        if self._in_outage and began_us >= self._cut_us:
            # A single refusal may be chance. This one shows that the outage lasts.
            wait_us = wait_us or _PAUSE_US
            self._probing_until_us = max(self._probing_until_us, now_us + wait_us + _PROBE_US)
        elif not self._in_outage:
            self._in_outage = True
            self._cut_us = now_us
        self.closed_us = max(self.closed_us, now_us + wait_us)
        self._allowed = max(self._allowed, self._before_overload.allowed)
        self._refused_level = self._before_overload.refused_level

    def report_cut(self, now_us: int) -> bool:
        """Return whether to log this cut, and remember if so. Within a minute, only a new lowest limit is logged."""
        if self.allowed >= self._logged_limit and now_us < self._logged_us + _LOG_AGAIN_US:
            return False
        self._logged_limit = self.allowed
        self._logged_us = now_us
        return True

    def inherit(self, old: AdaptiveLimit) -> None:
        """Take over the requested wait of a previous limit, and all that it has learned if the settings are equal."""
        for name in self.__slots__ if old.how == self.how else ("closed_us",):
            setattr(self, name, getattr(old, name))

    def _cut(self, began_us: int, now_us: int, wait_us: int, unused: int) -> None:
        """Make calls wait `wait_us`, and lower the limit unless the refused call began before the previous cut."""
        if not wait_us and self._allowed <= self._least:
            # The limit is already at its minimum. Pause instead, or each waiting task would be refused in turn.
            wait_us = _PAUSE_US
        self.closed_us = max(self.closed_us, now_us + wait_us)
        if began_us > self._cut_us:
            self._refused_level = self._allowed
            self._allowed = max(float(self._least), unused + (self._allowed - unused) * self.how.cut)
            self._cut_us = now_us

    def _end_overloads(self) -> None:
        self._before_overload = None
        self._in_outage = False
        self._probing_until_us = 0
