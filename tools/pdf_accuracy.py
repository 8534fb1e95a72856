"""Compare the text of PDFs with ``pdftotext -layout``: ``python -m tools.pdf_accuracy FOLDER``.

It lists where they differ. pdftotext makes mistakes too, so look at those pages before you count a file as wrong.
It also mixes columns, so sentences are compared with the order in which the PDF draws them.
"""

import re
import subprocess
import sys
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

from wsaios.tables.documents.document import ReadingOptions
from wsaios.tables.documents.reading import read_file

_CELL = re.compile(r"\S+(?: \S+)*")
_NUMBER = re.compile(r"[-+($€£]*\d[\d.,]*[%)€]*")
_WORD = re.compile(r"\w+")
_MAX_MISSING_SHARE = 0.01
_SENTENCE_END = re.compile(r"(?<=[.!?])\s")
_MIN_LINE_WORDS = 4
_READERS = {
    "drawing order": ReadingOptions(avoids_pdfium=True),
    "today": ReadingOptions(),
}


def differences(text: str, reference: str) -> dict[str, list[str]]:
    """Return the places where a text differs from that of pdftotext, by kind."""
    text = unicodedata.normalize("NFKC", text).lower().replace("^", " ")
    reference = unicodedata.normalize("NFKC", reference).lower().replace("\ufffd", "")
    lines = {_squeezed(line): line for line in text.splitlines()}
    rows = [line for line in reference.splitlines() if _is_row(line)]
    joined = "\n".join(lines)
    whole = _squeezed(text)
    words = _WORD.findall(reference)
    missing = [word for word in words if word not in whole]
    places = {
        "glued numbers": list(_glued(text, reference)),
        "torn rows": [row for row in rows if _squeezed(row) not in joined],
        "wrong columns": list(_in_wrong_column(rows, lines)),
        "missing words": missing if len(missing) > _MAX_MISSING_SHARE * len(words) else [],
    }
    return {kind: examples for kind, examples in places.items() if examples}


def _is_row(line: str) -> bool:
    return any(map(_NUMBER.fullmatch, _CELL.findall(line)[1:]))


def _squeezed(text: str) -> str:
    return "".join(text.split())


def _glued(text: str, reference: str) -> Iterator[str]:
    known = set(reference.split())
    numbers = tuple(filter(_NUMBER.fullmatch, known))
    for word in sorted(set(text.split()) - known):
        if any(word.startswith(number) and word.startswith(numbers, len(number)) for number in numbers):
            yield word


def _in_wrong_column(rows: list[str], lines: dict[str, str]) -> Iterator[str]:
    """Yield the rows with an empty cell in which a number stands below another cell than it does for pdftotext."""
    for pair in pairwise(row for row in rows if _squeezed(row) in lines):
        short, full = sorted(pair, key=lambda row: len(_CELL.findall(row)))
        cells = _spans(short, short)
        columns = _spans(full, full)
        expected = [_nearest(cell, columns) for cell in cells]
        is_aligned = all(abs(cell[1] - columns[at][1]) <= 1 for cell, at in zip(cells[1:], expected[1:], strict=True))
        if is_aligned and len(cells) < len(columns) and expected != list(range(len(cells))):
            own_columns = _spans(full, lines[_squeezed(full)])
            if [_nearest(cell, own_columns) for cell in _spans(short, lines[_squeezed(short)])][1:] != expected[1:]:
                yield short


def _spans(row: str, line: str) -> list[tuple[int, int]]:
    """Return where the cells of a row start and end in a line that has the same characters."""
    positions = (at for at, character in enumerate(line) if not character.isspace())
    cells = ([next(positions) for _ in _squeezed(cell)] for cell in _CELL.findall(row))
    return [(cell[0], cell[-1]) for cell in cells]


def _nearest(cell: tuple[int, int], columns: list[tuple[int, int]]) -> int:
    return max(range(len(columns)), key=lambda at: min(cell[1], columns[at][1]) - max(cell[0], columns[at][0]))


def broken_sentences(text: str, drawn: str) -> list[str]:
    """Return the sentences that run over a line break in drawing order, and have other text between their lines now."""
    whole = _letters(text)
    broken = []
    for sentence in _SENTENCE_END.split(drawn):
        for first, second in pairwise(sentence.splitlines()):
            is_wrapped = len(first.split()) >= _MIN_LINE_WORDS and second.lstrip()[:1].islower()
            has_both = is_wrapped and _letters(first) in whole and _letters(second) in whole
            if has_both and _letters(first + second) not in whole:
                broken.append(f"{first} {second}")
                break
    return broken


def _letters(text: str) -> str:
    return "".join(_WORD.findall(unicodedata.normalize("NFKC", text).lower()))


def main(folder: Path) -> None:
    """Print each file's differences, and the counts of each reader."""
    counts = defaultdict[str, Counter[str]](Counter)
    for path in sorted(folder.glob("*.pdf")):
        command = ["pdftotext", "-layout", str(path), "-"]
        reference = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        documents = {reader: read_file(path, options) for reader, options in _READERS.items()}
        for reader, document in documents.items():
            counts[reader].update(files=1, characters=len(document.text))
            counts[reader]["failed or named in a note"] += bool(document.failure or document.unread or document.note)
            places = differences(document.text, reference)
            if broken := broken_sentences(document.text, documents["drawing order"].text):
                places["broken sentences"] = broken
            for kind, examples in places.items():
                counts[reader].update({kind: len(examples), f"files with {kind}": 1})
                if reader == "today":
                    print(f"{path.name}: {len(examples)} {kind}, such as {' '.join(examples[0].split())!r}")
    for reader, counted in counts.items():
        print(f"{reader}: {dict(sorted(counted.items()))}")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
