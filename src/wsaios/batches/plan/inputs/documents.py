"""Decide how a batch uses a folder of documents: which are sent as text, and which as files.

The text of a document that isn't attached is appended to the prompt if the prompt doesn't use it. With `attach_scans`,
a mostly readable PDF is still sent as text if it is too large to attach.
"""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Literal

from wsaios.batches.plan.options.attachments import Attachments, with_parts
from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.rows.prompts import Prompts
from wsaios.kernel.storage.blobs import Blob
from wsaios.kernel.tasks.task import MODEL
from wsaios.tables.files.documents import PATH_COLUMN, TEXT_COLUMN, DocumentTable, DocumentUse
from wsaios.tables.formats.header import folded
from wsaios.tables.formats.rows import Findings, Row


def document_use(request: BatchRequest, prompts: Prompts | None, request_bytes: int) -> DocumentUse:
    """Return what a request does with documents. `request_bytes` is the limit on a model's request."""
    attaches: Literal["none", "scans", "all"] = "none"
    if PATH_COLUMN in map(folded, request.attach):
        attaches = "scans" if request.attach_scans else "all"
    return DocumentUse(
        parses_mail=request.callee.startswith(MODEL),
        # With fewer files the batch would be another one, and its function would run for every row again.
        skips_page_files=all(stage.startswith(MODEL) for stage in request.stages),
        can_attach=prompts is not None and "attach" not in prompts.kind.refused_options and not prompts.max_labels,
        attaches=attaches,
        request_bytes=request_bytes,
        ocr=request.ocr,
    )


class DocumentAttachments(Attachments):
    """Attaches the files that a table of documents chooses. The others are sent as text.

    `prompt_columns` are the columns that the prompt has. If the text is not among them, it follows the prompt.
    """

    def __init__(
        self,
        table: DocumentTable,
        columns: Sequence[str],
        folders: Sequence[Path],
        limit_bytes: int,
        prompt_columns: Iterable[str],
    ) -> None:
        super().__init__(columns, table.name, folders, limit_bytes)
        self._table = table
        self._prompt_has_text = TEXT_COLUMN in map(folded, prompt_columns)

    def attach(
        self, row: Row, arguments: dict[str, Any], findings: Findings | None, *, with_names: bool
    ) -> dict[str, Any]:
        """Return a model's arguments with the row's file or its text.

        A text that is in the prompt gives the same request as in a batch without attachments, so its answer is reused.
        """
        if self._table.is_attached(row.number):
            return super().attach(row, arguments, findings, with_names=with_names)
        if self._prompt_has_text:
            return arguments
        text = self._table.document_of(row.number).text
        if "prompt" in arguments:
            return arguments | {"prompt": f"{arguments['prompt']}\n\n{text}"}
        return with_parts(arguments, [{"type": "text", "text": text}], self._table.name, row)

    def blobs(self, rows: Iterable[Row]) -> Iterator[Blob]:
        """Yield the content of the files that are attached."""
        return super().blobs(row for row in rows if self._table.is_attached(row.number))
