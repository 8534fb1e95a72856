"""PDF readers that give other texts, as after an upgrade."""

from pathlib import Path

import pytest

from wsaios.batches.plan import planner
from wsaios.tables.documents.document import Document, ReadingOptions
from wsaios.tables.documents.pdf import text as pdf_text
from wsaios.tables.files import reader_pool, texts

SIGNATURE = "%PDF-1.4 "


def write_pdfs(*words: str, **by_name: str) -> None:
    """Write files for a swapped reader into the folder ``in``. Each has one word, by default its name."""
    Path("in").mkdir(exist_ok=True)
    for name, word in ({word: word for word in words} | by_name).items():
        Path("in", f"{name}.pdf").write_text(SIGNATURE + word)


def swap_pdf_reader(patch: pytest.MonkeyPatch, version: str, *, is_fix: bool = True, **documents: Document) -> None:
    """Read each PDF as `version` and its word, or as the document that is given for that word.

    Unless it `is_fix` of our own reader, it keeps the revision, as after a library's upgrade.
    """

    def read_pdf(data: bytes, _name: str, _options: ReadingOptions) -> Document:
        word = data.decode().removeprefix(SIGNATURE)
        return documents.get(word, Document(f"{version} {word}"))

    patch.setattr(pdf_text, "read_pdf", read_pdf)
    patch.setattr(reader_pool, "has_all_libraries", lambda: False)  # so that this process reads
    if is_fix:
        patch.setattr(texts, "reader_revision", lambda *_, **__: version)


def leave_out_of_meta(patch: pytest.MonkeyPatch, key: str) -> None:
    """Store batches without this key of their metadata, as a release did that lacked it."""
    whole_meta = planner.BatchPlan.meta

    def meta(plan: planner.BatchPlan) -> dict[str, object]:
        return {name: value for name, value in whole_meta(plan).items() if name != key}

    patch.setattr(planner.BatchPlan, "meta", meta)
