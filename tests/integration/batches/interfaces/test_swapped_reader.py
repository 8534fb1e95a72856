"""After the PDF reader has changed, no call and no function is repeated unless the user asks for it."""

import json
import secrets
from pathlib import Path

import pytest

import wsaios
from tests.acceptance.model_service import chat
from tests.acceptance.two_models import with_logprobs
from tests.doubles.readers import leave_out_of_meta, swap_pdf_reader, write_pdfs
from tests.integration.batches.interfaces.folders import write
from tests.integration.batches.interfaces.logged_handler import logged
from tests.integration.batches.interfaces.ways import CONFIG, RUNNING
from wsaios.batches.plan.inputs import stored_texts
from wsaios.kernel.errors import InvalidInput
from wsaios.tables.documents.document import Document

RUN = ("batch", "run", "in", "--model", "chat", "--prompt", "{text}", "--out", "out.jsonl")
FLOW = ("workflow", "run", "flow.json", "--input-file", "rows=in")
OLD = ["old a", "old b", "old c"]


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write({"wsaios.toml": CONFIG.replace(f"running = {RUNNING}", "running = 1")})
    write_pdfs("a", "b", "c")
    swap_pdf_reader(monkeypatch, "old")


def ask(**options):
    return wsaios.map("in", **({"model": "chat", "prompt": "{text}", "quiet": True} | options))


def texts_of(rows):
    return [row["text"] for row in rows]


@pytest.mark.slow
@pytest.mark.parametrize("ledger", ["sqlite", "postgres", "server"])
@pytest.mark.regression
def test_a_finished_batch_asks_again_only_with_reread(command, provider, monkeypatch, request, ledger):
    if ledger == "postgres":
        monkeypatch.setenv("WSAIOS_LEDGER", request.getfixturevalue("postgres").fresh())
    elif ledger == "server":
        server = request.getfixturevalue("server")
        monkeypatch.setenv("WSAIOS_LEDGER", server.url)
        monkeypatch.setenv("WSAIOS_API_KEY", server.new_key(secrets.token_hex(8), "submitter"))
    command(*RUN)
    swap_pdf_reader(monkeypatch, "new", c=Document("old c"))
    note = "for 2 documents whose text differs with today's reader: 'a.pdf', 'b.pdf'; --reread"
    assert note in command(*RUN, "--quiet")
    write_pdfs("d")
    assert note in command(*RUN, "--dry-run")
    assert note in command(*RUN)
    assert provider.prompts == ["new d", *OLD]
    command(*RUN, "--reread")
    assert "--reread" not in command(*RUN)
    assert provider.prompts == ["new a", "new b", "new d", *OLD]


def test_a_file_is_known_by_its_bytes_and_not_by_its_name(provider, monkeypatch):
    ask()
    swap_pdf_reader(monkeypatch, "new")
    write_pdfs(a="edited")
    Path("in/c.pdf").rename("in/d.pdf")
    assert texts_of(ask()) == ["new edited", "old b", "old c"]
    assert provider.prompts == ["new edited", *OLD]


def test_the_newest_answered_text_is_kept_also_after_its_first_batch_is_deleted(command, monkeypatch):
    first = command(*RUN, "--json")["id"]
    swap_pdf_reader(monkeypatch, "later")
    ask(limit=1, reread=True)
    ask(prompt="About {text}")
    swap_pdf_reader(monkeypatch, "new")
    assert texts_of(ask()) == ["later a", "old b", "old c"]
    with wsaios.Client() as client:
        client.delete_batch(first)
    write_pdfs("d")
    assert texts_of(ask()) == ["later a", "old b", "old c", "new d"]


@pytest.mark.parametrize("change", [{"prompt": "About {text}"}, {"system": "Be brief."}, {"fresh": True}])
def test_a_new_request_gets_todays_text(monkeypatch, change):
    ask()
    swap_pdf_reader(monkeypatch, "new")
    assert texts_of(ask(**change)) == ["new a", "new b", "new c"]


@pytest.mark.parametrize("unstored", [(), ("earlier_texts",), ("earlier_texts", "readers")])
def test_a_capped_batch_continues_with_its_texts_its_attachments_and_its_cap(provider, monkeypatch, unstored):
    provider.script = lambda _: chat("fine")
    swap_pdf_reader(monkeypatch, "old", a=Document("???", unread="garbled page 1", is_scan=True))
    with monkeypatch.context() as patch:
        for key in unstored:  # the batch has its texts only in its rows
            leave_out_of_meta(patch, key)
            patch.setattr(stored_texts, "key_in_work", lambda *_: "unused")
        with pytest.raises(wsaios.BatchStopped):
            ask(max_cost=0.01, attach_scans=True)
    swap_pdf_reader(monkeypatch, "new")
    with pytest.raises(wsaios.BatchStopped):
        ask(max_cost=0.02, attach_scans=True)
    assert len(provider.requests) == 2
    assert texts_of(ask(max_cost=1, attach_scans=True)) == ["???", "old b", "old c"]
    assert len(provider.requests) == 3


@pytest.mark.parametrize("attach_scans", [False, True])
def test_a_kept_text_has_its_mark_or_its_attachment(provider, monkeypatch, attach_scans):
    provider.script = lambda _: chat("fine")
    garbled = Document("???", unread="garbled page 1", is_scan=True)
    swap_pdf_reader(monkeypatch, "old", a=garbled)
    before = ask(attach_scans=attach_scans)
    assert before[0].get("prompt_warning") == (None if attach_scans else "partial")
    swap_pdf_reader(monkeypatch, "new", b=Document("!!!", unread="garbled page 1", is_scan=True), c=Document())
    write_pdfs("d")
    for _ in range(2):
        assert ask(attach_scans=attach_scans)[:3] == before
    assert len(provider.requests) == 4


def test_a_file_that_could_not_be_read_gets_todays_text(provider, monkeypatch):
    swap_pdf_reader(monkeypatch, "old", a=Document())
    ask()
    swap_pdf_reader(monkeypatch, "new")
    assert [row["result"] for row in ask()] == ["NEW A", "OLD B", "OLD C"]
    assert len(provider.requests) == 3


def test_a_function_keeps_the_texts_that_it_was_given(monkeypatch):
    def results(**options):
        return [row["result"] for row in wsaios.map("in", handler=logged, quiet=True, **options)]

    results()
    swap_pdf_reader(monkeypatch, "new")
    write_pdfs(c="edited")
    assert results() == results() == ["old a", "old b", "new edited"]
    assert len(Path("calls.log").read_text().splitlines()) == 6
    results(reread=True)
    write_pdfs("d")
    assert results() == ["new a", "new b", "new edited", "new d"]


def test_a_comparison_asks_again_only_with_reread(provider, monkeypatch):
    options = {"model": "chat", "prompt": ["{text}", "About {text}"], "quiet": True}
    wsaios.compare("in", **options)
    swap_pdf_reader(monkeypatch, "new", b=Document("old b"), c=Document("old c"))
    wsaios.compare("in", **options)
    assert len(provider.requests) == 6
    provider.reset()
    wsaios.compare("in", reread=True, **options)
    assert provider.prompts == ["About new a", "new a"]


def test_a_batch_with_a_cheap_model_keeps_its_texts_beside_a_new_file(provider, monkeypatch):
    provider.script = lambda request: with_logprobs(request, chat("fine"), -0.1)
    options = {"cheap_model": "small", "cheap_price": "1,1"}
    ask(**options)
    swap_pdf_reader(monkeypatch, "new")
    write_pdfs("d")
    assert texts_of(ask(**options)) == [*OLD, "new d"]


def interrupt_workflow(command):
    first = {"id": "first", "handler": f"{logged.__module__}:logged", "args": {"text": "started"}}
    step = {"id": "ask", "depends_on": ["first"], "model": "chat", "foreach": "input.rows", "prompt": "{text}"}
    write({"flow.json": json.dumps({"name": "flow", "input": {"rows": {"type": "array"}}, "steps": [first, step]})})
    command(*FLOW, "--max-cost", "0.01", status=75)


def test_an_interrupted_workflow_continues_with_its_texts(command, provider, monkeypatch):
    interrupt_workflow(command)
    swap_pdf_reader(monkeypatch, "new")
    assert "keeps its earlier texts for 3 documents" in command(*FLOW, "--max-cost", "1")
    assert provider.prompts == OLD
    assert Path("calls.log").read_text() == "started\n"


def test_an_interrupted_workflow_continues_without_a_file_that_it_could_not_read(command, provider, monkeypatch):
    swap_pdf_reader(monkeypatch, "old", a=Document())
    interrupt_workflow(command)
    swap_pdf_reader(monkeypatch, "new")
    command(*FLOW, "--max-cost", "1", status=1)
    assert provider.prompts == OLD[1:]


def test_a_corrected_workflow_keeps_only_the_texts_that_have_an_answer(command, provider, monkeypatch):
    interrupt_workflow(command)
    swap_pdf_reader(monkeypatch, "new")
    write_pdfs("d")
    command(*FLOW)
    assert provider.prompts == ["new b", "new c", "new d", "old a"]


def test_reread_replaces_an_interrupted_workflow_and_reuses_its_other_answers(command, provider, monkeypatch):
    interrupt_workflow(command)
    swap_pdf_reader(monkeypatch, "new", a=Document("old a"))
    command(*FLOW, "--reread")
    assert provider.prompts == ["new b", "new c", "old a"]


def test_reread_is_refused_where_it_cannot_apply(command):
    with pytest.raises(InvalidInput, match="applies only to documents"):
        wsaios.map([{"prompt": "one"}], model="chat", reread=True)
    with pytest.raises(InvalidInput, match="cannot be combined with reuse=False"):
        ask(reread=True, reuse=False)
    assert "applies only to --input-file" in command("workflow", "run", "flow.json", "--reread", status=2)


def define(name, step, inputs=None):
    inputs = inputs or {"rows": {"type": "array"}}
    write(
        {f"{name}.json": json.dumps({"name": name, "reuse": True, "input": inputs, "steps": [{"id": "ask", **step}]})}
    )


@pytest.mark.slow
@pytest.mark.regression
def test_a_workflow_keeps_its_texts_after_many_runs_on_other_files(command, provider, monkeypatch):
    define("flow", {"model": "chat", "foreach": "input.rows", "prompt": "{text}"})
    command(*FLOW)
    swap_pdf_reader(monkeypatch, "new")
    for _ in range(16):
        command("workflow", "run", "flow.json", "--input-file", "rows=in/a.pdf")
    assert "keeps its earlier texts for 3 documents" in command(*FLOW)
    assert provider.prompts == OLD


@pytest.mark.slow
@pytest.mark.regression
def test_a_child_workflow_keeps_the_texts_that_it_was_given(command, provider, monkeypatch):
    define("child", {"model": "chat", "args": {"prompt": "${input.text}"}}, {"text": {"type": "string"}})
    define("flow", {"workflow": "child", "foreach": "input.rows", "args": {"text": "${item.text}"}})
    command("workflow", "publish", "child.json")
    command(*FLOW)
    swap_pdf_reader(monkeypatch, "new")
    write_pdfs("d")
    command(*FLOW)
    assert provider.prompts == ["new d", *OLD]


@pytest.mark.slow
@pytest.mark.regression
def test_a_function_keeps_its_texts_after_many_batches_of_other_files(monkeypatch):
    wsaios.map("in", handler=logged, quiet=True)
    for number in range(10):
        write_pdfs(d=str(number))
        wsaios.map("in/d.pdf", handler=logged, quiet=True)
    swap_pdf_reader(monkeypatch, "new")
    assert texts_of(wsaios.map("in", handler=logged, quiet=True)) == [*OLD, "old 9"]


def test_reread_with_a_cheap_model_asks_only_about_changed_texts(provider, monkeypatch):
    provider.script = lambda request: with_logprobs(request, chat("fine"), -0.1)
    options = {"cheap_model": "small", "cheap_price": "1,1"}
    ask(**options)
    swap_pdf_reader(monkeypatch, "new", b=Document("old b"), c=Document("old c"))
    provider.requests.clear()
    ask(reread=True, **options)
    assert set(provider.prompts) == {"new a"}
