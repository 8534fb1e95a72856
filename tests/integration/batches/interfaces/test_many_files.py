"""Folders, patterns and skipped rows in every front end: the ids, the failed rows, and what is paid for."""

from pathlib import Path

import openpyxl
import pytest

import wsaios
from tests.acceptance.model_service import chat
from tests.doubles.documents import pdf
from tests.integration.batches.interfaces.folders import ASK, read, write
from tests.integration.batches.interfaces.ways import CONFIG


def length(text: str) -> int:
    return len(text)


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write({"wsaios.toml": CONFIG, "talks/a.txt": "one", "talks/b.pdf": pdf("two"), "talks/scan.pdf": pdf("")})
    write({"in/1.csv": "kind,text\nA,a\n", "in/2.csv": "text,kind\nb,B\ntext,kind\nc,C\n"})


def test_a_changed_folder_pays_only_for_new_text(command, provider):
    run = ("batch", "run", "talks", *ASK, "--out", "talks/out.csv")
    assert "1 document cannot be sent" in command(*run, status=1)
    assert read("talks/out.csv", "id", "result") == [("a.txt", "ONE"), ("b.pdf", "TWO")]
    [(name, message)] = read("talks/out.errors.csv", "id", "message")
    assert name == "scan.pdf"
    assert message.startswith("the PDF has no text, like a scan; to send the file itself, add --attach-scans")
    assert command(*run, "--json", status=1)["ran"] == 0
    Path("talks/b.pdf").rename("talks/0.pdf")
    write({"talks/a.txt": "edited", "talks/c.md": "new"})
    assert "reusing 1 row, paying for 2 rows" in command(*run, status=1)
    write({"talks/scan.pdf": pdf("text")})
    command(*run)
    assert read("talks/out.csv", "id") == [("0.pdf",), ("a.txt",), ("c.md",), ("scan.pdf",)]
    assert sorted(provider.prompts) == ["edited", "new", "one", "text", "two"]


def test_many_scans_do_not_stop_the_documents_after_them(command, provider):
    write({f"talks/{number}.txt": "" for number in range(70)})
    summary = command("batch", "run", "talks", *ASK, "--out", "out.csv", "--json", status=1)
    assert (summary["succeeded"], summary["failed"], len(provider.requests)) == (2, 71, 2)
    assert "0.txt" in command("batch", "errors", summary["id"])
    assert command("batch", "run", "talks", *ASK, "--dry-run", "--json")["reused"] == 2


def test_attached_documents_need_no_text_and_the_others_are_sent_as_text(command, provider):
    provider.script = lambda _: chat("a page")
    words = ("--model", "chat", "--prompt", "Describe it.", "--attach", "path", "--out", "out.csv")
    command("batch", "run", "talks", *words)
    assert read("out.csv", "id") == [("a.txt",), ("b.pdf",), ("scan.pdf",)]
    contents = [request.body["messages"][-1]["content"] for request in provider.requests]
    assert "Describe it.\n\none" in contents
    assert sum("data:application/pdf" in str(content) for content in contents) == 2
    Path("talks/scan.pdf").rename("talks/renamed.pdf")
    command("batch", "run", "talks", *words)
    assert (read("out.csv", "id"), len(provider.requests)) == ([("a.txt",), ("b.pdf",), ("renamed.pdf",)], 3)


def test_exports_and_comparisons_in_the_folder_are_not_read_as_input(command):
    batch = command("batch", "run", "in", *ASK, "--out", "out.csv", "--json")["id"]
    for name in ("export.csv", "export.jsonl"):
        command("batch", "export", batch, "--keep-columns", "--out", f"in/{name}")
        command("batch", "export", batch, "--keep-columns", "--readable", "--out", f"in/readable-{name}")
    command("compare", "in", *ASK, "--prompt", "Not {text}", "--out", "in/both.csv")
    assert sorted(read("in/both.csv", "source_file")) == [("1.csv",), *[("2.csv",)] * 2]
    assert command("batch", "run", "in", *ASK, "--out", "out.csv", "--json")["id"] == batch


def test_an_id_that_two_files_have_is_reported_with_their_names(command):
    write({"in/3.csv": "text,kind\nd,A\n"})
    said = command("batch", "run", "in", *ASK, "--id", "kind", "--out", "out.csv", status=2)
    assert "3.csv, line 2: id 'A' in column 'kind' already appears in 1.csv, line 2" in said


def test_tables_say_which_file_a_row_came_from_and_skipped_rows_renumber_no_others(command, provider):
    assert "skipped 1 row (part of a header)" in command("batch", "run", "in/*.csv", *ASK, "--dry-run")
    words = (*ASK, "--out", "out.csv")
    batch = command("batch", "run", "in/1.csv", "in/2.csv", *words, "--json")["id"]
    expected = [("1", "A", "1.csv"), ("2", "B", "2.csv"), ("4", "C", "2.csv")]
    assert read("out.csv", "id", "result", "source_file") == expected
    command("batch", "export", batch, "--keep-columns", "--out", "export.csv")
    assert read("export.csv", "input_id", "result", "source_file") == expected
    write({"in/0.csv": "text\nnew\n"})
    command("batch", "run", "in/0.csv", "in/1.csv", "in/2.csv", *words)
    assert sorted(provider.prompts) == ["a", "b", "c", "new"]


def test_a_pattern_that_a_shell_expands_to_one_file_and_then_to_two_needs_no_overwrite(command, provider):
    write({"in/2.csv": "text\nb\n"})
    for names in (["in/1.csv"], ["in/1.csv", "in/2.csv"]):
        command("batch", "run", *names, *ASK, "--out", "out.csv")
    assert provider.prompts == ["a", "b"]


def test_a_file_without_a_needed_column_is_named_before_any_call(command, provider):
    write({"in/3.csv": "body\nd\n"})
    assert "3.csv, line 2: no column 'text'" in command("batch", "run", "in", *ASK, "--out", "out.csv", status=2)
    assert not provider.requests


def test_a_sheet_keeps_its_ids_and_types_without_hidden_rows_and_sends_no_empty_formula(command, provider):
    book = openpyxl.Workbook()
    for row in (["text", "n"], ["a", 1], ["b", 2], ["=1+1", 3], ["d", 4]):
        book.active.append(row)
    book.active.row_dimensions[3].hidden = True
    book.save("in.xlsx")
    command("batch", "run", "in.xlsx", *ASK, "--skip", "hidden", "--keep-columns", "--out", "out.xlsx", status=1)
    assert list(openpyxl.load_workbook("out.xlsx").active.values)[1:] == [(1, "A", "a", 1, 1), (4, "D", "d", 4, 4)]
    assert sorted(provider.prompts) == ["a", "d"]


def test_map_takes_a_folder_and_a_list_of_files():
    rows = wsaios.map("talks", handler=length, quiet=True)
    assert [(row["path"], row["result"]) for row in rows] == [("a.txt", 3), ("b.pdf", 3), ("scan.pdf", None)]
    assert "like a scan" in rows[2]["error"]
    rows = wsaios.map([Path("in/2.csv"), "in/1.csv"], model="chat", prompt="{text}", skip="headers", quiet=True)
    assert [(row["source_file"], row["result"]) for row in rows] == [("1.csv", "A"), ("2.csv", "B"), ("2.csv", "C")]


def test_compare_takes_a_pattern_and_prints_the_command_for_it(command):
    words = (*ASK, "--prompt", "Not {text}", "--expect", "kind", "--skip", "headers", "--out", "in/both.csv", "--json")
    first, again = (command("compare", "in/*.csv", *words) for _ in range(2))
    assert [each["accuracy"] for each in first["candidates"]] == [each["accuracy"] for each in again["candidates"]]
    assert "in/*.csv" in first["command"]
    assert "--skip headers" in first["command"]
