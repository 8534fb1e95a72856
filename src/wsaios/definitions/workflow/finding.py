"""Problems found while validating a definition, located by path until they are mapped to lines and columns."""

from collections.abc import Iterable
from difflib import get_close_matches
from itertools import islice
from typing import Final, NamedTuple

from wsaios.kernel.flaw import FlawKind

Path = tuple[str | int, ...]
MAX_FINDINGS: Final = 1_000
_COMPARED: Final = 1_000
_SUGGESTED: Final = 20
_MAX_QUOTED_CHARS: Final = 80


class TextSpan(NamedTuple):
    """A range of zero-based character offsets, including `start` and excluding `end`."""

    start: int
    end: int


class Finding(NamedTuple):
    """One problem in a definition.

    Attributes:
        path: the keys and indexes that lead to the invalid element.
        kind: the category of the problem.
        message: the explanation for the user.
        name: the offending name, if any.
        suggestion: the name that the user may have meant.
        at_key: whether the element's key is wrong rather than its value.
        part: the offending substring of the value.
        offset: the character offset within `part`, or within the document if `path` is empty.
    """

    path: Path
    kind: FlawKind
    message: str
    name: str = ""
    suggestion: str = ""
    at_key: bool = False
    part: str = ""
    offset: int = 0


class Findings(list[Finding]):
    """A list of findings. It caps the work spent on suggestions, however many findings there are."""

    def __init__(self) -> None:
        super().__init__()
        self._suggested = 0

    def suggest(self, name: str, known: Iterable[str]) -> str:
        """Return the known name closest to `name`, or an empty string."""
        self._suggested += 1
        if self._suggested > _SUGGESTED:
            return ""
        near = (candidate for candidate in known if abs(len(candidate) - len(name)) <= 3)  # noqa: PLR2004  # plausible typos only
        return next(iter(get_close_matches(name, list(islice(near, _COMPARED)), 1)), "")


def quoted(value: object) -> str:
    """Return the `repr` of a value for a finding's message, cut to about one line."""
    text = repr(value)
    return text if len(text) <= _MAX_QUOTED_CHARS else f"{text[: _MAX_QUOTED_CHARS - 1]}…"
