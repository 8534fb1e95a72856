"""The row type that every input reader yields."""

from typing import Any, Final, Literal

import msgspec

Kind = Literal["csv", "json", "jsonl"]

MAX_ROW_BYTES: Final = 16 << 20
"""The maximum size of a line, CSV field or JSON row. It bounds what a reader holds in memory at once."""


class Row(msgspec.Struct, frozen=True, gc=False):
    """One data row. `number` counts data rows from 1, and `line` is the 1-based line on which the row starts."""

    number: int
    line: int
    values: dict[str, Any]

    @property
    def place(self) -> str:
        """The row's location, for error messages."""
        return f"row {self.number}, line {self.line}"
