"""The number of short calls that may queue in a lane beyond its slots, as reported by the engine."""

from collections.abc import Iterator


class PrefetchAllowance:
    """Prefetch allowances in rows, by lane and handler. The default is 0."""

    def __init__(self) -> None:
        self._rows: dict[str, dict[str, int]] = {}
        self._largest: dict[str, int] = {}

    def set_allowance(self, lane: str, handler: str, rows: int) -> None:
        """Set the handler's allowance in the lane, replacing the previous one."""
        by_handler = self._rows.setdefault(lane, {})
        by_handler[handler] = rows
        if not rows:
            del by_handler[handler]
        self._largest.pop(lane, None)

    def rows(self, lane: str, handler: str) -> int:
        """Return the handler's allowance in the lane."""
        by_handler = self._rows.get(lane)
        return by_handler.get(handler, 0) if by_handler else 0

    def all(self) -> Iterator[tuple[str, str, int]]:
        """Return every non-zero allowance as (lane, handler, rows)."""
        return (
            (lane, handler, rows) for lane, by_handler in self._rows.items() for handler, rows in by_handler.items()
        )

    def most(self, lane: str) -> int:
        """Return the largest allowance of any handler in the lane."""
        if lane not in self._largest:
            self._largest[lane] = max(self._rows.get(lane, {}).values(), default=0)
        return self._largest[lane]
