"""The apostrophe that CSV results have before text that a spreadsheet would run as a formula."""

import re
from collections.abc import Collection, Iterable, Iterator
from typing import Final

from msgspec.structs import replace

from wsaios.tables.formats.rows import Row

# The characters are those of OWASP's "CSV Injection". Text that already has apostrophes before one of them gets
# another, so that a reader can always undo the escape.
FORMULA: Final = re.compile(r"'*[=+\-@\t\r]")
_ESCAPE: Final = re.compile(rb"'(?:[=+\-@\t\r]|\Z)")


def is_escaped(value: object) -> bool:
    """Return whether a value is a text that has such an apostrophe already."""
    return isinstance(value, str) and value.startswith("'") and FORMULA.match(value) is not None


def may_have_escapes(chunks: Iterable[bytes]) -> bool:
    """Search a file's bytes, which is much faster than looking at each cell."""
    return any(map(_ESCAPE.search, chunks))


def with_escapes_undone(rows: Iterable[Row], columns: Collection[str]) -> Iterator[Row]:
    """Yield the rows, and show the escaped cells of these columns without their first apostrophe."""
    for row in rows:
        shown = None
        for name in columns:
            cell = row.values.get(name, "")
            if cell[:1] == "'" and FORMULA.match(cell):
                shown = (shown or {}) | {name: cell[1:]}
        yield row if shown is None else replace(row, shown=shown)
