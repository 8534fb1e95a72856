"""Read a trace file and detect its format: a table of arrivals or model requests, or a WfFormat workflow instance."""

import re
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.simulation.trace import Trace, TraceOptions
from wsaios.simulation.trace_tables import COLUMNS, table_trace
from wsaios.simulation.trace_times import DATE_STYLES
from wsaios.simulation.wfformat import read_workflow
from wsaios.tables.formats.chunks import as_text
from wsaios.tables.options import DETECT, TableOptions
from wsaios.tables.table import Table

_TIME_COLUMN: Final = re.compile(rb'"(?:arrival|timestamp)"', re.IGNORECASE)


def read_trace(
    source: str,
    reading: TraceOptions,
    options: TableOptions = DETECT,
    dates: str | None = None,
    on_note: Callable[[str], None] = lambda _: None,
) -> Trace:
    """Read a trace from the file at `source`, or from standard input if it is ``-``.

    `dates` is one of `DATE_STYLES`. `on_note` gets each note on what was detected or skipped, also before an error.

    Raises:
        InputError: the file is unreadable or is not a valid trace. The error names the line or task, and the field.
    """
    if dates is not None and dates not in DATE_STYLES:
        raise InvalidInput(option("dates"), f"must be one of {', '.join(DATE_STYLES)}, not {dates!r:.80}")
    origin, name = (sys.stdin.buffer, "standard input") if source == "-" else (Path(source), source)
    table = Table(origin, name, options, COLUMNS)
    try:
        if table.is_document:
            data = table.document()
            if b'"specification"' in data or not _TIME_COLUMN.search(data):
                return read_workflow(name, as_text(data, name, 0, 1), reading)
        return table_trace(table, reading, dates)
    finally:
        for note in table.notes:
            on_note(note)
