"""A flaw: one error in a workflow definition, with its location."""

from typing import Literal, NamedTuple

FlawKind = Literal[
    "syntax",
    "limit",
    "duplicate-key",
    "unknown-field",
    "missing-field",
    "type",
    "duplicate-id",
    "unknown-dependency",
    "cycle",
    "unknown-handler",
    "expression",
    "reference",
    "shell-script",
]


class Flaw(NamedTuple):
    """An error at `line` and `column` of `source`; both are 1-based, and 0 if there is no location.

    `name` is the offending word and `suggestion` a likely correction; either may be empty.
    """

    source: str
    line: int
    column: int
    kind: FlawKind
    message: str
    name: str = ""
    suggestion: str = ""

    def __str__(self) -> str:
        """Format the flaw like a compiler message: ``file:line:column: message; did you mean …?``."""
        location = ":".join([self.source, *(str(number) for number in (self.line, self.column) if number)])
        hint = f"; did you mean {self.suggestion!r}?" if self.suggestion else ""
        return f"{location}: {self.message}{hint}"
