"""The number of short calls that may queue in a lane beyond its slots, as reported by the engine."""

from collections.abc import Iterator


class PrefetchAllowance:
    """Prefetch allowances in rows, by lane and handler. The default is 0."""

    def __init__(self) -> None:
        self._rows: dict[str, dict[str, int]] = {}
        self._most: dict[str, int] = {}

    def set_allowance(self, lane: str, handler: str, rows: int) -> None:
        """Set the handler's allowance in the lane, replacing the previous one."""
        known = self._rows.setdefault(lane, {})
        known[handler] = rows
        if not rows:
            del known[handler]
        self._most.pop(lane, None)

    def rows(self, lane: str, handler: str) -> int:
        """Return the handler's allowance in the lane."""
        known = self._rows.get(lane)
        return known.get(handler, 0) if known else 0

    def all(self) -> Iterator[tuple[str, str, int]]:
        """Return every non-zero allowance as (lane, handler, rows)."""
        return ((lane, handler, rows) for lane, known in self._rows.items() for handler, rows in known.items())

    def most(self, lane: str) -> int:
        """Return the largest allowance of any handler in the lane."""
        if lane not in self._most:
            self._most[lane] = max(self._rows.get(lane, {}).values(), default=0)
        return self._most[lane]
