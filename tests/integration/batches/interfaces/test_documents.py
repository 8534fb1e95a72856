"""Documents in the front ends: what is sent and marked, and what is asked again when a text is read differently."""

import json
from email.message import EmailMessage
from pathlib import Path

import pytest
from msgspec.structs import replace

import wsaios
from tests.acceptance.model_service import chat, error
from tests.doubles.documents import SCAN, drawn_pdf, typed
from tests.doubles.readers import leave_out_of_meta
from tests.integration.batches.interfaces.folders import ASK, read, write
from tests.integration.batches.interfaces.logged_handler import logged
from tests.integration.batches.interfaces.ways import CONFIG
from wsaios.kernel.errors import InvalidInput
from wsaios.tables.files import reader_pool, texts

RUN = ("batch", "run", "in", *ASK, "--out", "out.csv")
PHOTO = b"\xff\xd8\xff\0photo"
LONG_TEXT = "word " * 220_000
MAIL = "Subject: Hello\nX-Spam: no\n\nBody"


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write({"wsaios.toml": CONFIG, "in/a.txt": "one", "in/b.pdf": drawn_pdf(typed("two"))})


@pytest.fixture
def scans(provider):
    provider.script = lambda _: chat("fine")
    write({"in/part.pdf": drawn_pdf(typed("cover"), SCAN), "in/photo.jpg": PHOTO, "in/scan.pdf": drawn_pdf(SCAN)})


def has_file(request):
    return ";base64," in str(request.body)


def test_the_note_on_an_attachment_says_how_to_have_it_read(command):
    mail = EmailMessage()
    mail.set_content("The invoice is attached.")
    mail.add_attachment(drawn_pdf(typed("invoice")), "application", "pdf", filename="invoice.pdf")
    write({"in/mail.eml": mail.as_bytes()})
    said = command(*RUN, "--dry-run")
    assert "the text of 'mail.eml' lacks 1 attachment" in said
    assert "save them as files in the folder" in said


def test_unreadable_pages_are_named_and_marked_and_the_advice_buys_only_the_scans(command, provider, scans):
    said = command(*RUN, status=1)
    assert "the text of 'part.pdf' lacks scanned page 2" in said
    assert "the 3 files with photos or unreadable pages, add --attach-scans" in said
    assert "--retry-failed" not in said
    marks = [("a.txt", ""), ("b.pdf", ""), ("part.pdf", "partial")]
    assert read("out.csv", "id", "prompt_warning") == marks
    batch = command(*RUN, "--json", status=1)["id"]
    command("batch", "export", batch, "--keep-columns", "--out", "export.jsonl")
    rows = list(map(json.loads, Path("export.jsonl").read_text().splitlines()))
    assert [(row["path"], row.get("prompt_warning", "")) for row in rows[:3]] == marks
    assert "$partial" not in rows[2]

    assert "reusing 2 rows, paying for 3 rows" in command(*RUN, "--attach-scans")
    assert list(map(has_file, provider.requests)) == [False] * 3 + [True] * 3
    assert len(read("out.csv", "id")) == 5
    assert "partial" not in Path("out.csv").read_text()


def test_a_partly_scanned_pdf_that_is_too_large_to_attach_keeps_its_answer(provider):
    write({"wsaios.toml": CONFIG + "\n[payloads]\nmodel_mib = 1\n"})
    write({"in/part.pdf": drawn_pdf(typed("cover"), SCAN, objects=(f"({'x' * 900_000})",))})
    row = wsaios.map("in", model="chat", prompt="{text}", attach_scans=True, quiet=True)[2]
    assert (row["result"], row["prompt_warning"]) == ("COVER", "partial")


def test_without_a_placeholder_the_text_follows_the_prompt(provider, scans):
    rows = wsaios.map("in", model="chat", prompt="Describe it.", attach_scans=True, quiet=True)
    assert "prompt_warning" not in rows[0]
    texts = [request.body["messages"][-1]["content"] for request in provider.requests if not has_file(request)]
    assert (sorted(texts), len(provider.requests)) == (["Describe it.\n\none", "Describe it.\n\ntwo"], 5)


@pytest.mark.parametrize(
    "data, options, reason",
    [
        ("in", {"handler": logged}, "only to a model"),
        ("in", {"model": "chat", "attach": "path"}, "pass only one"),
        ([{"path": "in/b.pdf"}], {"model": "chat", "prompt": "{path}"}, "only to documents"),
    ],
)
def test_attach_scans_is_refused_where_it_cannot_apply(data, options, reason):
    with pytest.raises(InvalidInput, match=f"attach_scans.*{reason}"):
        wsaios.map(data, attach_scans=True, quiet=True, **options)


def test_a_sample_reports_the_unreadable_documents_of_the_whole_folder(command, scans):
    said = command("batch", "run", "in", *ASK, "--sample", "1", "--dry-run")
    assert "2 documents cannot be sent, and will fail at no cost: 'photo.jpg', 'scan.pdf'" in said
    assert "'part.pdf' lacks" in said


def test_only_a_model_gets_a_parsed_e_mail_and_a_saved_page_without_its_scripts():
    write({"in/m.eml": MAIL, "in/p.html": "<p>page", "in/p_files/a.js.download": "js", "in/q_files/b.css": "css"})
    for_model = [row["text"] for row in wsaios.map("in", model="chat", prompt="{text}", quiet=True)]
    assert for_model[2:] == ["Subject: Hello\n\nBody", "page", "css"]
    assert [row["result"] for row in wsaios.map("in", handler=logged, quiet=True)][2:] == [MAIL, "page", "js", "css"]


def test_a_text_beyond_the_context_points_to_the_how_to_and_not_to_a_retry(command, provider):
    too_long = error(400, "This model's maximum context length is 8192 tokens")
    provider.script = lambda request: too_long if "two" in str(request.body) else chat("fine")
    said = command(*RUN, status=1)
    assert "send-documents" in said
    assert "--retry-failed" not in said


@pytest.fixture(params=["with a digest", "as release 0.5.0"])
def earlier_reader(request):
    """Misread `b.pdf` until `undo` is called."""
    read_file = texts.read_file

    def misread(*arguments, **options):
        document = read_file(*arguments, **options)
        return replace(document, text=document.text.replace("two", "too"))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(texts, "read_file", misread)
        patch.setattr(texts, "reader_revision", lambda *_, **__: "earlier")
        patch.setattr(reader_pool, "has_all_libraries", lambda: False)  # so that this process reads
        if request.param == "as release 0.5.0":
            leave_out_of_meta(patch, "texts")
        yield patch


def test_only_a_document_whose_text_has_changed_is_asked_again(earlier_reader, provider):
    wsaios.map("in", model="chat", prompt="{text}", quiet=True)
    earlier_reader.undo()
    for _ in range(2):
        rows = wsaios.map("in", model="chat", prompt="{text}", quiet=True)
        assert [(row["text"], row["result"]) for row in rows] == [("one", "ONE"), ("two", "TWO")]
    assert sorted(provider.prompts) == ["one", "too", "two"]


@pytest.mark.slow
@pytest.mark.regression
def test_a_long_text_is_not_paid_for_again_when_another_text_changes(earlier_reader, provider):
    provider.script = lambda _: chat("fine")
    write({"in/same.txt": LONG_TEXT})
    wsaios.map("in", model="chat", prompt="Read {text}", quiet=True)
    earlier_reader.undo()
    rows = wsaios.map("in", model="chat", prompt="Read {text}", quiet=True)
    assert [row["result"] for row in rows] == ["fine"] * 3
    assert sum(len(prompt) > len(LONG_TEXT) for prompt in provider.prompts) == 1


@pytest.mark.slow
@pytest.mark.regression
def test_a_long_text_is_not_paid_for_again_when_a_file_is_added(command, provider):
    provider.script = lambda _: chat("fine")
    write({"in/same.txt": LONG_TEXT})
    command(*RUN)
    write({"in/new.txt": "new"})
    assert "reusing 3 rows, paying for 1 row" in command(*RUN)
    assert len(provider.requests) == 4
