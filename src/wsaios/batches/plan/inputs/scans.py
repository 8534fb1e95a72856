"""Apply the option `ocr` to the input of a batch."""

from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.plan.options.supplied import Supplied
from wsaios.batches.rows.reader import RowSelection, check
from wsaios.definitions.batch_definitions import no_effect
from wsaios.tables.documents.versions import require_recogniser
from wsaios.tables.files.documents import DocumentTable
from wsaios.tables.source import InputTable


def check_ocr(request: BatchRequest, table: InputTable) -> None:
    """Raise `InvalidInput` if the option cannot take effect, and `MissingExtra` if its libraries are missing."""
    if not request.ocr:
        return
    if not isinstance(table, DocumentTable):
        raise no_effect("ocr", f"applies only to documents, and {table.name} is read as a table")
    if not table.needs_text:
        raise no_effect(
            "ocr", "nothing uses the OCR text; add {text} to the prompt, or a text parameter to your function"
        )
    require_recogniser()


def recognise_scans(table: InputTable, intake: RowSelection, given: Supplied) -> None:
    """Recognise the pages of the rows that the batch has. A dry run takes only those that the ledger has."""
    if not (isinstance(table, DocumentTable) and table.texts.pending):
        return
    check(table.rows, intake)  # a mistake in the prompt should not wait for the pages
    table.recognise(intake.limit, given.find_texts, given.recognise)
