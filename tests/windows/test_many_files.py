"""Folders and patterns on Windows, whose shells expand nothing."""

import csv
from collections import Counter

import openpyxl

from tests.doubles.documents import pdf
from tests.windows.wine import Gate

ASK = ("--model", "gpt-6-luna", "--prompt", "{text}")


def test_a_folder_of_documents_is_killed_and_resumes(windows, service):
    (folder := windows.folder / "访谈" / "sub").mkdir(parents=True)
    texts = {"B.txt": "one", "a.html": "two", "sub/c.pdf": "three", "你.md": "four"}
    for name, text in {**texts, "~$a.docx": "lock"}.items():
        (folder.parent / name).write_bytes(pdf(text) if name.endswith(".pdf") else text.encode())
    command = ("batch", "run", "访谈\\", *ASK, "--out", "访谈\\out.xlsx", "--running", "1")
    with Gate(service, "four") as gate, windows.started("python", "-m", "wsaios", *command) as first:
        first.wait_until(gate.reached)
        first.kill()
        first.finish()
    windows.json(*command)
    rows = list(openpyxl.load_workbook(folder.parent / "out.xlsx").active.values)[1:]
    assert rows == [(name, text.upper()) for name, text in texts.items()]
    assert Counter(service.prompts) - Counter(texts.values()) <= Counter(["three", "four"])


def test_a_pattern_is_expanded_and_a_new_file_needs_no_overwrite(windows, service):
    (windows.folder / "exports").mkdir()
    for name, text in {"2026-02": "b", "2025-12": "old", "2026-01": "a"}.items():
        windows.write(f"exports/{name}.csv", f"text\n{text}\n")
        if name != "2025-12":
            windows.json("batch", "run", "exports\\2026-*.csv", *ASK, "--out", "all.csv")
    with (windows.folder / "all.csv").open(encoding="utf-8-sig", newline="") as file:
        rows = [(row["source_file"], row["result"]) for row in csv.DictReader(file)]
    assert rows == [("2026-01.csv", "A"), ("2026-02.csv", "B")]
    assert service.prompts == ["a", "b"]
