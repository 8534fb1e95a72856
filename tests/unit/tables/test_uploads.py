"""An uploaded table gives a handler the same arguments as `batch run`."""

import io
from dataclasses import dataclass

import pytest

from wsaios.engines.invoke.handlers import Handlers
from wsaios.kernel.errors import InputError
from wsaios.server.tables import UploadedRows
from wsaios.tables.formats.mapping import ColumnMapping
from wsaios.tables.options import TableOptions


@dataclass
class Span:
    start: int
    end: int

    def __post_init__(self):
        if self.end < self.start:
            raise ValueError("ends before it starts")


def shout(text: str):
    return text.upper()


def lengths(rows: list[Span]):
    return [row.end - row.start for row in rows]


def uploaded(function, name, data, **options):
    handlers = Handlers()
    handlers.add("work", function, **options)
    return list(UploadedRows(handlers, io.BytesIO(data), name, "work", ColumnMapping(), TableOptions()))


def test_a_number_in_a_workbook_is_text_for_a_str_argument():
    book, file = pytest.importorskip("openpyxl").Workbook(), io.BytesIO()
    book.active.append(["text"])
    book.active.append([2024])
    book.save(file)
    assert uploaded(shout, "in.xlsx", file.getvalue()) == [{"text": "2024"}]


def test_a_row_that_does_not_fit_the_row_type_is_refused():
    with pytest.raises(InputError, match=r"row 2.*ends before it starts"):
        uploaded(lengths, "in.csv", b"start,end\n1,2\n2,1\n", batched=True)
