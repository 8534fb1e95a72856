"""Read what openpyxl's streaming reader omits from a sheet: merged cells, hidden rows and formulas without results.

A row fails without a call if a column that it uses has such a formula.
"""

import posixpath
import re
import zipfile
from collections.abc import Iterator
from typing import IO, Final
from xml.etree import ElementTree as ET
from xml.parsers import expat

from openpyxl.utils.cell import coordinate_to_tuple, range_boundaries

_TRUE: Final = frozenset({"1", "true"})
_MARKS: Final = tuple(map(re.compile, (rb"f(?<=[<:]f)[\s/>]", rb"""hidden\s*=\s*["'][1t]""", b"mergeCell", b"\0")))
"""The last is for UTF-16, in which the others would not be found. One pattern for all would be slower."""
_CHUNK_BYTES: Final = 1 << 20
_OVERLAP_BYTES: Final = 64


class SheetMarks:
    """The marks of one sheet, in a workbook that openpyxl has read. Lines and columns count from 1.

    Attributes:
        merged: The first column, first line, last column and last line of each merged range.
        hidden: The hidden lines.
        uncalculated: By line, the columns whose formulas have no stored result.
    """

    def __init__(self, stream: IO[bytes], sheet: str) -> None:
        self.merged: list[tuple[int, int, int, int]] = []
        self.hidden: set[int] = set()
        self.uncalculated: dict[int, set[int]] = {}
        self._zeros: dict[int, set[int]] = {}
        self._has_results = self._is_formula = self._in_value = False
        self._line = self._cells_after = 0
        self._cell = self._type = self._value = ""
        parser = expat.ParserCreate(namespace_separator=" ")
        parser.StartElementHandler = self._start
        parser.EndElementHandler = self._end
        parser.CharacterDataHandler = self._text
        with zipfile.ZipFile(stream) as archive:
            path = next(target for kind, target in _targets(archive, "").values() if kind.endswith("/officeDocument"))
            book = _parsed(archive, path)
            entry = next(element for element in book.iterfind(".//{*}sheet") if element.get("name") == sheet)
            relation = next(value for name, value in entry.items() if name.endswith("}id"))
            sheet_path = _targets(archive, path)[relation][1]
            with archive.open(sheet_path) as xml:
                if _may_have_marks(xml):
                    xml.seek(0)
                    parser.ParseFile(xml)
        # XlsxWriter stores 0 for every formula, and asks the program that opens the workbook to calculate them.
        if not self._has_results and any(
            setting.get("fullCalcOnLoad") in _TRUE for setting in book.iterfind("{*}calcPr")
        ):
            for line, columns in self._zeros.items():
                self.uncalculated.setdefault(line, set()).update(columns)

    def _start(self, name: str, attributes: dict[str, str]) -> None:
        name = name.rpartition(" ")[2]
        if name == "c":
            # A cell without a reference follows the one before it.
            self._cell, self._cells_after = (
                (attributes["r"], 0) if "r" in attributes else (self._cell, self._cells_after + 1)
            )
            self._type = attributes.get("t", "")
            self._value = ""
            self._is_formula = False
        elif name in {"v", "is"}:
            self._in_value = True
        elif name == "f":
            self._is_formula = True
        elif name == "row":
            self._line = int(float(attributes.get("r", self._line + 1)))
            self._cell = ""
            self._cells_after = 0
            if attributes.get("hidden") in _TRUE:
                self.hidden.add(self._line)
        elif name == "mergeCell" and None not in (bounds := range_boundaries(attributes["ref"])):
            self.merged.append(bounds)

    def _text(self, text: str) -> None:
        if self._in_value and self._is_formula:
            self._value += text

    def _end(self, name: str) -> None:
        name = name.rpartition(" ")[2]
        if name == "v" and self._type == "str":
            self._value += " "  # empty text is a result too
        if name in {"v", "is"}:
            self._in_value = False
        elif name == "c" and self._is_formula:
            if self._value in {"", "0"}:
                column = (coordinate_to_tuple(self._cell)[1] if self._cell else 0) + self._cells_after
                (self._zeros if self._value else self.uncalculated).setdefault(self._line, set()).add(column)
            else:
                self._has_results = True


def _may_have_marks(xml: IO[bytes]) -> bool:
    """Search a sheet's text, which is much faster than parsing it."""
    return any(mark.search(text) for text in _overlapping_chunks(xml) for mark in _MARKS)


def _overlapping_chunks(xml: IO[bytes]) -> Iterator[bytes]:
    """Yield a sheet's text in pieces, so that each short tag is whole in at least one of them."""
    text = b""
    while chunk := xml.read(_CHUNK_BYTES):
        text = text[-_OVERLAP_BYTES:] + chunk
        yield text


def _targets(archive: zipfile.ZipFile, part: str) -> dict[str, tuple[str, str]]:
    """Return the type and the path of each relationship of a part of the package, by id."""
    folder, name = posixpath.split(part)
    return {
        relationship.attrib["Id"]: (
            relationship.attrib["Type"],
            posixpath.normpath(posixpath.join(folder, target)).lstrip("/"),
        )
        for relationship in _parsed(archive, posixpath.join(folder, "_rels", f"{name}.rels"))
        if (target := relationship.get("Target"))
    }


def _parsed(archive: zipfile.ZipFile, path: str) -> ET.Element:
    return ET.fromstring(archive.read(path))  # noqa: S314 - expat bounds entities, and opens no external ones
