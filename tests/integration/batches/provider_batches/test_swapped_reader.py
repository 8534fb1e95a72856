"""A provider's batch after the PDF reader has changed."""

import pytest

import wsaios
from tests.doubles.readers import swap_pdf_reader, write_pdfs
from wsaios.kernel.errors import InvalidInput
from wsaios.tables.documents.document import Document

OPTIONS = {"model": "chat", "prompt": "{text}", "provider_batch": True, "quiet": True}


def leave_at_provider(openai, monkeypatch):
    openai.outcomes = ["stall"]
    write_pdfs("a", "b")
    swap_pdf_reader(monkeypatch, "old")
    with pytest.raises(wsaios.BatchStopped):
        wsaios.map("in", no_wait=True, **OPTIONS)


def test_rows_at_a_provider_are_not_bought_again_when_a_file_is_added(openai, monkeypatch):
    leave_at_provider(openai, monkeypatch)
    swap_pdf_reader(monkeypatch, "new", is_fix=False)
    write_pdfs("c")
    openai.finish()
    assert [row["result"] for row in wsaios.map("in", **OPTIONS)] == ["OLD A", "OLD B", "NEW C"]
    assert sum(len(job.requests) for job in openai.jobs.values()) == 3


def test_resume_collects_the_answers_to_the_earlier_texts(openai, monkeypatch):
    leave_at_provider(openai, monkeypatch)
    swap_pdf_reader(monkeypatch, "new")
    with pytest.raises(InvalidInput, match="add resume=True"):
        wsaios.map("in", **OPTIONS)
    openai.finish()
    with pytest.raises(InvalidInput, match="it has finished"):
        wsaios.map("in", resume=True, **OPTIONS)
    with wsaios.Client() as client:
        assert [batch.ended["succeeded"] for batch in client.batches()] == [2]
    assert sum(len(job.requests) for job in openai.jobs.values()) == 2


def test_reread_buys_only_the_changed_rows_of_a_waiting_batch(openai, monkeypatch):
    leave_at_provider(openai, monkeypatch)
    swap_pdf_reader(monkeypatch, "new", b=Document("old b"))
    openai.finish()
    assert [row["result"] for row in wsaios.map("in", reread=True, **OPTIONS)] == ["NEW A", "OLD B"]
    assert sum(len(job.requests) for job in openai.jobs.values()) == 3
