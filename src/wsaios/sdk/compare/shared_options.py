"""The options that `compare` shares with `map`. The command's help reads them without importing the planner."""

from typing import Final

from wsaios.definitions.batch_options import asking_except
from wsaios.tables.options import TableOptions

_IN_ORDER: Final = (
    *("system", "literal_braces", "labels", "labels_file", "multi_label", "fields", "schema", "validate", "verbatim"),
    *("examples", "examples_column"),
    *asking_except("prompt"),  # each candidate has its own
    *("attach", "attach_scans", "ocr", "reread", "id_column", "limit"),
    *("base_url", "config", *TableOptions.__struct_fields__, "ledger"),
    *("running", "rpm", "tpm", "request_timeout_s"),
)
FOR_FULL_RUN: Final = tuple(dict.fromkeys(_IN_ORDER))
"""The options of `map` that every candidate gets, in the order in which the command for the full run has them."""
