"""A provider's batch after the PDF reader has changed."""

import pytest

import wsaios
from tests.doubles.readers import swap_pdf_reader, write_pdfs
from wsaios.tables.documents.document import Document


@pytest.mark.parametrize("added", [(), ("c",)])
def test_rows_at_a_provider_are_not_bought_again(openai, monkeypatch, added):
    options = {"model": "chat", "prompt": "{text}", "provider_batch": True, "quiet": True}
    openai.outcomes = ["stall"]
    write_pdfs("a", "b")
    swap_pdf_reader(monkeypatch, "old")
    with pytest.raises(wsaios.BatchStopped):
        wsaios.map("in", no_wait=True, **options)
    swap_pdf_reader(monkeypatch, "new", is_fix=not added)
    write_pdfs(*added)
    openai.finish()
    assert [row["result"] for row in wsaios.map("in", **options)[:2]] == ["OLD A", "OLD B"]
    assert sum(len(job.requests) for job in openai.jobs.values()) == 2 + len(added)


def test_reread_buys_only_the_changed_rows_of_a_waiting_batch(openai, monkeypatch):
    options = {"model": "chat", "prompt": "{text}", "provider_batch": True, "quiet": True}
    openai.outcomes = ["stall"]
    write_pdfs("a", "b")
    swap_pdf_reader(monkeypatch, "old")
    with pytest.raises(wsaios.BatchStopped):
        wsaios.map("in", no_wait=True, **options)
    swap_pdf_reader(monkeypatch, "new", b=Document("old b"))
    openai.finish()
    assert [row["result"] for row in wsaios.map("in", reread=True, **options)] == ["NEW A", "OLD B"]
    assert sum(len(job.requests) for job in openai.jobs.values()) == 3
