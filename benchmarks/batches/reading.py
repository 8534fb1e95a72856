"""The time that ``batch run`` takes to read PDFs and a workbook, each beside one pass of the library alone.

Run it with ``python -m benchmarks.batches.reading FOLDER``, where the folder has about 200 PDFs.
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

import xlsxwriter

from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.targets import at_most, show_ratio

_PYPDF = """
import pathlib, sys, pypdf
for path in pathlib.Path(sys.argv[1]).glob("*.pdf"):
    for page in pypdf.PdfReader(path).pages:
        page.extract_text()
"""
_OPENPYXL = """
import sys, openpyxl
list(openpyxl.load_workbook(sys.argv[1], read_only=True, data_only=True).active.iter_rows(values_only=True))
"""
_ROWS = 20_000


class Times(NamedTuple):
    """The seconds of a command, with those of its child processes."""

    cpu_s: float
    wall_s: float


def timed(folder: str, *arguments: str) -> Times:
    """Run Python with these arguments in a folder."""
    before_s = sum(os.times()[2:4])
    start_s = time.monotonic()
    subprocess.run([sys.executable, *arguments], cwd=folder, capture_output=True, check=True)
    return Times(sum(os.times()[2:4]) - before_s, time.monotonic() - start_s)


def measure_pdfs(folder: str, run: list[str], pdfs: str) -> None:
    """Print the first run and a repeat, both beyond a run on one short text."""
    Path(folder, "note.md").write_text("A note")
    start_up = timed(folder, *run, "note.md", "--out", "note.jsonl")
    library = timed(folder, "-c", _PYPDF, pdfs)
    first = timed(folder, *run, pdfs, "--out", "first.jsonl")
    repeat = timed(folder, *run, pdfs, "--out", "repeat.jsonl")
    show_ratio(
        "CPU seconds, repeat ÷ first run", repeat.cpu_s - start_up.cpu_s, first.cpu_s - start_up.cpu_s, at_most(0.1)
    )
    show_ratio("CPU seconds, first run ÷ pypdf", first.cpu_s - start_up.cpu_s, library.cpu_s)
    show_ratio("wall seconds, first run ÷ pypdf", first.wall_s - start_up.wall_s, library.wall_s, at_most(1))


def measure_workbook(folder: str, run: list[str]) -> None:
    """Print a sample with kept columns, beyond the same on a workbook of ten rows."""
    own_s = []
    library_s = []
    for rows in (10, _ROWS):
        name = f"{rows}.xlsx"
        with xlsxwriter.Workbook(Path(folder, name)) as book:
            sheet = book.add_worksheet()
            sheet.write_row(0, 0, ["text", *"abcdefghijk"])
            for row in range(1, rows + 1):
                sheet.write_row(row, 0, [f"Order {row} is late", "north", "open", *range(row, row + 9)])
        own_s.append(timed(folder, *run, name, "--sample", "5", "--keep-columns", "--out", f"out-{name}").cpu_s)
        library_s.append(timed(folder, "-c", _OPENPYXL, name).cpu_s)
    show_ratio(
        "CPU seconds, sample of a workbook ÷ openpyxl", own_s[1] - own_s[0], library_s[1] - library_s[0], at_most(1.5)
    )


def main(pdfs: str) -> None:
    """Print all measurements. Every PDF must have text."""
    with chat_server(0) as url, tempfile.TemporaryDirectory() as folder:
        run = ["-m", "wsaios", "batch", "run", "--model", "openai:m", "--base-url", url, "--prompt", "{text}"]
        measure_pdfs(folder, run, str(Path(pdfs).resolve()))
        measure_workbook(folder, run)


if __name__ == "__main__":
    main(sys.argv[1])
