"""A provider's batch after the PDF reader has changed."""

import pytest

import wsaios
from tests.doubles.readers import swap_pdf_reader, write_pdfs


@pytest.mark.parametrize("added", [(), ("c",)])
def test_rows_at_a_provider_are_not_bought_again(openai, monkeypatch, added):
    options = {"model": "chat", "prompt": "{text}", "provider_batch": True, "quiet": True}
    openai.outcomes = ["stall"]
    write_pdfs("a", "b")
    swap_pdf_reader(monkeypatch, "old")
    with pytest.raises(wsaios.BatchStopped):
        wsaios.map("in", no_wait=True, **options)
    swap_pdf_reader(monkeypatch, "new")
    write_pdfs(*added)
    openai.finish()
    assert [row["result"] for row in wsaios.map("in", **options)[:2]] == ["OLD A", "OLD B"]
    assert sum(len(job.requests) for job in openai.jobs.values()) == 2 + len(added)
