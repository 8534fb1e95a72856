"""A fix of our PDF reader reaches the files that were misread, and a library's upgrade buys nothing again."""

import json
import secrets
from pathlib import Path

import pytest

import wsaios
from tests.acceptance.model_service import chat
from tests.acceptance.two_models import with_logprobs
from tests.doubles.readers import swap_pdf_reader, write_pdfs
from tests.integration.batches.interfaces.folders import write
from tests.integration.batches.interfaces.logged_handler import logged
from tests.integration.batches.interfaces.ways import CONFIG, RUNNING
from wsaios.kernel.errors import InvalidInput
from wsaios.tables.documents import versions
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
def test_a_library_upgrade_asks_again_only_with_reread(command, provider, monkeypatch, request, ledger):
    if ledger == "postgres":
        monkeypatch.setenv("WSAIOS_LEDGER", request.getfixturevalue("postgres").fresh())
    elif ledger == "server":
        server = request.getfixturevalue("server")
        monkeypatch.setenv("WSAIOS_LEDGER", server.url)
        monkeypatch.setenv("WSAIOS_API_KEY", server.new_key(secrets.token_hex(8), "submitter"))
    command(*RUN)
    swap_pdf_reader(monkeypatch, "new", is_fix=False, c=Document("old c"))
    command(*RUN)
    write_pdfs("d")
    assert "reused: 3 rows" in command(*RUN, "--dry-run")
    command(*RUN)
    assert provider.prompts == ["new d", *OLD]
    command(*RUN, "--reread")
    command(*RUN)
    assert provider.prompts == ["new a", "new b", "new d", *OLD]


def test_a_fixed_reader_asks_again_about_the_texts_that_differ(command, provider, monkeypatch):
    command(*RUN)
    swap_pdf_reader(monkeypatch, "new", c=Document("old c"))
    assert "reused: 1 row" in command(*RUN, "--dry-run")
    assert "reusing 1 row, paying for 2 rows" in command(*RUN)
    assert "reads differently" not in command(*RUN)
    assert provider.prompts == ["new a", "new b", *OLD]
    assert [json.loads(line)["result"] for line in Path("out.jsonl").read_text().splitlines()] == [
        "NEW A",
        "NEW B",
        "OLD C",
    ]


def test_a_fix_of_one_reader_leaves_the_texts_of_other_formats(monkeypatch):
    monkeypatch.setattr("wsaios.tables.files.texts.reader_revision", versions.reader_revision)
    ask()
    swap_pdf_reader(monkeypatch, "new", is_fix=False)
    monkeypatch.setitem(versions.REVISIONS, "html", 99)
    assert texts_of(ask()) == OLD
    monkeypatch.setitem(versions.REVISIONS, "pdf", 99)
    assert texts_of(ask()) == ["new a", "new b", "new c"]


def test_a_file_is_known_by_its_bytes_and_not_by_its_name(provider, monkeypatch):
    ask()
    swap_pdf_reader(monkeypatch, "new", is_fix=False)
    write_pdfs(a="edited")
    Path("in/c.pdf").rename("in/d.pdf")
    assert texts_of(ask()) == ["new edited", "old b", "old c"]
    assert provider.prompts == ["new edited", *OLD]


@pytest.mark.parametrize("options", [(), ("--split", "200")])
def test_a_text_outlasts_the_batch_that_first_had_it(command, monkeypatch, options):
    first = command(*RUN, *options, "--json")["id"]
    write_pdfs("d")
    command(*RUN, *options)
    with wsaios.Client() as client:
        client.delete_batch(first)
    swap_pdf_reader(monkeypatch, "new", is_fix=False)
    assert texts_of(ask()) == [*OLD, "old d"]


@pytest.mark.parametrize("option", ["fresh", "reread"])
@pytest.mark.parametrize("is_workflow", [False, True])
def test_parsing_again_replaces_the_stored_text(command, monkeypatch, option, is_workflow):
    define("flow", {"model": "chat", "foreach": "input.rows", "prompt": "{text}"})
    ask()
    swap_pdf_reader(monkeypatch, "new", is_fix=False)
    command(*(FLOW if is_workflow else RUN), f"--{option}")
    swap_pdf_reader(monkeypatch, "newest", is_fix=False)
    assert texts_of(ask(prompt="About {text}")) == ["new a", "new b", "new c"]


@pytest.mark.parametrize("attach_scans", [False, True])
def test_a_kept_text_has_its_mark_or_its_attachment(provider, monkeypatch, attach_scans):
    provider.script = lambda _: chat("fine")
    garbled = Document("???", unread="garbled page 1", is_scan=True)
    swap_pdf_reader(monkeypatch, "old", a=garbled)
    before = ask(attach_scans=attach_scans)
    assert before[0].get("prompt_warning") == (None if attach_scans else "partial")
    swap_pdf_reader(
        monkeypatch, "new", is_fix=False, b=Document("!!!", unread="garbled page 1", is_scan=True), c=Document()
    )
    write_pdfs("d")
    for _ in range(2):
        assert ask(attach_scans=attach_scans)[:3] == before
    assert len(provider.requests) == 4


def test_a_file_that_could_not_be_read_gets_todays_text(provider, monkeypatch):
    swap_pdf_reader(monkeypatch, "old", a=Document())
    ask()
    swap_pdf_reader(monkeypatch, "new", is_fix=False)
    assert [row["result"] for row in ask()] == ["NEW A", "OLD B", "OLD C"]
    assert len(provider.requests) == 3


def test_a_comparison_asks_again_only_with_reread(provider, monkeypatch):
    options = {"model": "chat", "prompt": ["{text}", "About {text}"], "quiet": True}
    wsaios.compare("in", **options)
    swap_pdf_reader(monkeypatch, "new", is_fix=False, b=Document("old b"), c=Document("old c"))
    wsaios.compare("in", **options)
    assert len(provider.requests) == 6
    provider.reset()
    wsaios.compare("in", reread=True, **options)
    assert provider.prompts == ["About new a", "new a"]


def interrupt_workflow(command):
    first = {"id": "first", "handler": f"{logged.__module__}:logged", "args": {"text": "started"}}
    step = {"id": "ask", "depends_on": ["first"], "model": "chat", "foreach": "input.rows", "prompt": "{text}"}
    write({"flow.json": json.dumps({"name": "flow", "input": {"rows": {"type": "array"}}, "steps": [first, step]})})
    command(*FLOW, "--max-cost", "0.01", status=75)


def test_an_interrupted_workflow_is_refused(command, provider, monkeypatch):
    interrupt_workflow(command)
    swap_pdf_reader(monkeypatch, "new")
    assert "now read differently" in command(*FLOW, "--max-cost", "1", status=2)
    assert provider.prompts == OLD[:1]
    assert Path("calls.log").read_text() == "started\n"


def test_an_interrupted_workflow_is_corrected_by_edited_files(command, provider):
    interrupt_workflow(command)
    write_pdfs(a="x", b="y", c="z")
    command(*FLOW)
    assert provider.prompts == ["old a", "old x", "old y", "old z"]


def test_a_workflow_needs_a_document_that_can_be_read(command, monkeypatch):
    define("flow", {"model": "chat", "foreach": "input.rows", "prompt": "{text}"})
    swap_pdf_reader(monkeypatch, "new", a=Document(), b=Document(), c=Document())
    assert "no document can be read" in command(*FLOW, status=2)


def test_a_workflow_keeps_its_texts_after_a_library_upgrade(command, provider, monkeypatch):
    interrupt_workflow(command)
    swap_pdf_reader(monkeypatch, "new", is_fix=False)
    write_pdfs("d")
    command(*FLOW)
    assert provider.prompts == ["new d", *OLD]


MOSTLY_SCANNED = Document("old a", failure="most of the PDF is scanned", is_scan=True)


def test_a_finished_batch_fails_a_file_that_now_counts_as_a_scan(provider, monkeypatch):
    ask()
    swap_pdf_reader(monkeypatch, "old again", a=MOSTLY_SCANNED, b=Document("old b"), c=Document("old c"))
    rows = ask()
    assert [row["result"] for row in rows] == [None, "OLD B", "OLD C"]
    assert "add --attach-scans" in rows[0]["error"]
    assert provider.prompts == OLD


def test_an_attached_scan_keeps_the_text_of_its_readable_pages(provider, monkeypatch):
    provider.script = lambda _: chat("fine")
    swap_pdf_reader(monkeypatch, "old", a=MOSTLY_SCANNED)
    assert texts_of(ask()) == ["", "old b", "old c"]
    row = ask(attach_scans=True)[0]
    assert (row["text"], row["result"]) == ("old a", "fine")


def test_reread_replaces_an_interrupted_workflow_and_reuses_its_other_answers(command, provider, monkeypatch):
    interrupt_workflow(command)
    swap_pdf_reader(monkeypatch, "new", a=Document("old a"))
    command(*FLOW, "--reread")
    assert provider.prompts == ["new b", "new c", "old a"]


def test_reread_is_refused_where_it_cannot_apply(command):
    with pytest.raises(InvalidInput, match="cannot be combined with reuse=False"):
        ask(reread=True, reuse=False)
    assert "applies only to --input-file" in command("workflow", "run", "flow.json", "--reread", status=2)


def define(name, step):
    inputs = {"rows": {"type": "array"}}
    write(
        {f"{name}.json": json.dumps({"name": name, "reuse": True, "input": inputs, "steps": [{"id": "ask", **step}]})}
    )


def test_reread_with_a_cheap_model_asks_only_about_changed_texts(provider, monkeypatch):
    provider.script = lambda request: with_logprobs(request, chat("fine"), -0.1)
    options = {"cheap_model": "small", "cheap_price": "1,1"}
    ask(**options)
    swap_pdf_reader(monkeypatch, "new", b=Document("old b"), c=Document("old c"))
    provider.requests.clear()
    ask(reread=True, **options)
    assert set(provider.prompts) == {"new a"}
