"""The options that `compare` shares with `map`. The command's help reads them without importing the planner."""

from typing import Final

from wsaios.definitions.batch_options import asking_except
from wsaios.tables.options import TableOptions

FOR_FULL_RUN: Final = (
    *asking_except("prompt"),  # each candidate has its own
    *("labels_file", "examples_column", "validate", "verbatim"),
    *("attach", "attach_scans", "reread", "id_column", "limit"),
    *("base_url", "config", *TableOptions.__struct_fields__, "ledger"),
    *("running", "rpm", "tpm", "request_timeout_s"),
)
"""The options of `map` that every candidate gets, and that the full run needs too."""
