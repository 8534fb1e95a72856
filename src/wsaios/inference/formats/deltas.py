"""Tell what a model has generated from what a server pads its answers with, or repeats in a stream."""

from typing import Any, Final

_LABELS: Final = frozenset({"role", "type", "index"})
"""The fields of a message or a tool call that have a value even if nothing was generated."""


def has_content(value: object) -> bool:
    """Return whether a message, a delta or a tool call holds anything that the model has generated."""
    if isinstance(value, dict):
        return any(has_content(member) for name, member in value.items() if name not in _LABELS)
    return any(map(has_content, value)) if isinstance(value, list) else bool(value)


class NewParts:
    """Picks the new part of each chunk of one choice.

    Some servers repeat all that they have streamed in ``message``, and put an empty ``delta`` into a whole response.
    """

    def __init__(self) -> None:
        self._has_deltas = False

    def of(self, choice: dict[str, Any]) -> Any:
        """Return a choice's delta once any delta has had content, and until then its message if it has one."""
        self._has_deltas = self._has_deltas or has_content(choice.get("delta"))
        return choice.get("delta") if self._has_deltas else choice.get("message") or choice.get("delta")
