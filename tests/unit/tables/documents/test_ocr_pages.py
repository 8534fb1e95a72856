"""Which pages are recognised, and how their boxes become the text of a document. No OCR library is needed."""

import cmath

import msgspec
import pytest

from tests.doubles.documents import SCAN, drawn_pdf, typed
from tests.unit.tables.documents.reading import read
from wsaios.kernel.errors import InputError
from wsaios.tables.documents.document import Document
from wsaios.tables.documents.ocr import pages
from wsaios.tables.documents.ocr.boxes import Box, text_of
from wsaios.tables.documents.ocr.pages import with_recognised


def box(text, x, y, slope=0.0):
    corners = [complex(x, y), complex(x + 10 * len(text), y), complex(x + 10 * len(text), y + 20), complex(x, y + 20)]
    return Box(text, 1.0, [corner * cmath.rect(1, slope) for corner in corners])


@pytest.mark.parametrize("slope", [0, 0.06, -0.06])
def test_a_value_stands_beside_its_label_on_a_page_that_is_askew(slope):
    rows = [("Goods as ordered", "10.00"), ("Packing and delivery", "2.50"), ("Total due", "12.50")]
    labels = [box(label, 0, 30 * number, slope) for number, (label, _) in enumerate(rows)]
    values = [box(value, 700, 30 * number, slope) for number, (_, value) in enumerate(rows)]
    assert [tuple(line.rsplit(None, 1)) for line in text_of(values + labels).splitlines()] == rows


def test_a_box_that_is_higher_than_its_neighbour_is_no_exponent():
    assert text_of([box("Total 10", 0, 6), box("50", 81, 0)]).split() == ["Total", "10", "50"]


def test_a_pdf_without_scans_is_read_as_without_the_option():
    data = drawn_pdf(typed("one"), typed("two"))
    assert read("a.pdf", data, ocr=True) == read("a.pdf", data)


def test_recognised_pages_take_their_places_and_the_others_stay_unread():
    pending = read("a.pdf", drawn_pdf(SCAN, typed("typed"), SCAN, SCAN), ocr=True)
    assert [scan.number for scan in pending.pages.scans] == [1, 3, 4]
    document = with_recognised(pending, {1: Document("first"), 3: Document("third"), 4: Document()})
    assert document == Document("first\n\ntyped\n\nthird", unread="scanned page 4", is_scan=True, is_recognised=True)


def test_a_pdf_whose_scans_give_no_text_is_sent_as_without_the_option():
    data = drawn_pdf(typed("cover"), SCAN + typed("7"))
    assert with_recognised(read("a.pdf", data, ocr=True), {2: Document()}) == read("a.pdf", data)


@pytest.mark.parametrize("seen, text", [("Paid Ref O0", "Paid Ref O0"), ("Paid Ref 00", "Paid Ref 00\nRef O0")])
def test_a_stamp_on_a_scan_is_neither_lost_nor_doubled(seen, text):
    pending = read("a.pdf", drawn_pdf(SCAN + typed("Ref O0")), ocr=True)
    assert with_recognised(pending, {1: Document(seen)}).text == text


def test_a_file_with_too_many_scans_is_refused(monkeypatch):
    monkeypatch.setattr(pages, "MAX_SCANS", 2)
    with pytest.raises(InputError, match="3 pages to recognise; the limit is 2"):
        read("a.pdf", drawn_pdf(SCAN, SCAN, SCAN), ocr=True)


def test_a_document_that_release_0_7_0_stored_is_not_taken_for_a_recognised_one():
    stored = msgspec.msgpack.encode(["text", "", "", False, None, "", False, "earlier text"])
    assert not msgspec.msgpack.decode(stored, type=Document).is_recognised
