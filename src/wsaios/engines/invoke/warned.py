"""Remember the warnings that are logged only once in a process."""

from collections import defaultdict
from typing import Final

_MAX_PER_KIND: Final = 1000
"""A subject, such as a step, may be named after the items of a loop, so their number has no bound."""
WARNED: Final = defaultdict[str, set[tuple[str, ...]]](set)
"""The subjects that each kind of warning has been logged for."""


def should_warn(kind: str, *subject: str) -> bool:
    """Return True the first time that a kind of warning is about this subject, unless that kind has had too many."""
    subjects = WARNED[kind]
    if subject in subjects or len(subjects) >= _MAX_PER_KIND:
        return False
    subjects.add(subject)
    return True
