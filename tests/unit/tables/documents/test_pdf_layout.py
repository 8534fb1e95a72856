"""The tables of a PDF are placed by position, and a page that was right keeps its text."""

import io
import sys

import pypdf
import pytest

from tests.doubles.documents import drawn_pdf, typed
from tests.unit.tables.documents.reading import read
from wsaios.tables.documents.pdf import words
from wsaios.tables.documents.pdf.layout import corrected
from wsaios.tables.documents.pdf.lines import Span

STOCK = [["Part", "Ordered", "Returned"], ["Bolts", "140", "12"], ["Nuts", "75", "3"]]
FIRST = ["the ferry leaves the harbour at", "seven and calls at both of the", "islands before it turns around"]
SECOND = ["tickets are sold on board and", "cost less for those who carry", "a card from the local council"]


def cells(rows, *, top=90, step=90):
    return [
        typed(text, 10 + step * column, top - 8 * line, size=6)
        for line, row in enumerate(rows)
        for column, text in enumerate(row)
        if text
    ]


def by_column(rows, **options):
    return sorted(cells(rows, **options), key=lambda commands: float(commands.split()[4]))


def page(commands, **options):
    return read("a.pdf", drawn_pdf("".join(commands)), **options)


def in_drawing_order(commands):
    return pypdf.PdfReader(io.BytesIO(drawn_pdf("".join(commands)))).pages[0].extract_text().strip()


@pytest.mark.parametrize("turn", ["", "0 1 -1 0 100 0 cm "], ids=["upright", "turned"])
@pytest.mark.parametrize("commands", [cells(STOCK)[::-1], by_column(STOCK)], ids=["backwards", "by column"])
def test_rows_do_not_depend_on_the_order_of_drawing(commands, turn):
    assert [line.split() for line in page([turn, *commands]).text.splitlines()] == STOCK


def test_an_empty_cell_keeps_its_column_also_at_the_start_of_the_text():
    rows = [["", "Ordered", "Returned"], ["Bolts", "140", ""], ["Nuts", "", "3"]]
    head, bolts, nuts = page(cells(rows)).text.splitlines()
    assert (bolts.index("140"), nuts.index("3")) == (head.index("Ordered"), head.index("Returned"))


def test_long_descriptions_that_are_drawn_first_stay_beside_their_amounts():
    rows = [[text, f"{number}.50"] for number, text in enumerate(FIRST + SECOND)]
    lines = page(by_column(rows, step=150)).text.splitlines()
    assert [line.rsplit(maxsplit=1) for line in lines] == rows


@pytest.mark.parametrize("left, size", [(240, 12), (115, 24)], ids=["title", "stamp"])
def test_a_large_word_between_two_rows_joins_neither_rows_nor_cells(left, size):
    text = page([*by_column(STOCK), typed("COPY", left, 78, size=size)]).text
    head, bolts, nuts = text.replace(" COPY", " " * 5).splitlines()
    assert [head.split(), bolts.split(), nuts.split()] == STOCK
    assert bolts.index("12") == nuts.index("3") == head.index("Returned")


def test_a_table_that_is_drawn_twice_has_each_cell_once():
    text = page([*by_column(STOCK), "1 0 0 1 0.3 0 cm ", *by_column(STOCK)]).text
    assert [line.split() for line in text.splitlines()] == STOCK


def test_a_form_has_each_value_beside_its_label():
    rows = [["Town:", "Leeds"], ["Colour:", "green"]]
    assert [line.split() for line in page(by_column(rows)).text.splitlines()] == rows


def test_columns_of_prose_keep_their_order_above_a_table():
    text = page(by_column(zip(FIRST, SECOND, strict=True), step=130) + by_column(STOCK, top=50)).text
    lines = [" ".join(line.split()) for line in text.splitlines()]
    assert lines == [*FIRST, *SECOND, *map(" ".join, STOCK)]


@pytest.mark.parametrize("base, raised, text", [("10", "6", "10^6"), ("10", "-3", "10^-3"), ("m", "2", "m2")])
def test_raised_digits_are_marked_only_after_a_digit(base, raised, text):
    commands = f"BT /F1 12 Tf 10 50 Td (about  {base}) Tj /F1 8 Tf 4 Ts ({raised}) Tj /F1 12 Tf 0 Ts ( each) Tj ET"
    assert page([commands]).text == f"about  {text} each"


@pytest.mark.parametrize(
    "commands",
    [
        cells(STOCK),
        cells([*STOCK, ["Screws", "9", ""]]),
        by_column(zip(FIRST, SECOND, strict=True), step=130),
        by_column([["Seller", "Buyer"], ["4 Mill Lane", "17 High Street"]]),
        cells([["1.", FIRST[0]], ["", FIRST[1]], ["2.", SECOND[0]]], step=20),
        [typed("7", 250, 10, size=6), *cells(zip(FIRST)), typed("Timetable", 10, 10, size=6)],
    ],
    ids=["full table", "last cell empty", "columns", "addresses", "list", "page number"],
)
def test_a_page_that_was_right_keeps_its_text(commands):
    assert page(commands).text == in_drawing_order(commands)


def test_right_to_left_text_is_never_replaced():
    def spans():
        return [Span(text, 60 * at, 60 * at + 20, 0, 10, at) for at, text in enumerate(["14", "25", "םולש"])]

    assert corrected("שלום 25 14", spans()).text == "שלום 25 14"
    assert corrected("שלום 2514", spans()).text is None


@pytest.mark.parametrize("reason", ["is not installed", "could not place"])
def test_without_pdfium_the_text_stays_and_has_a_note(monkeypatch, reason):
    if reason == "is not installed":
        monkeypatch.setitem(sys.modules, words.__name__, None)
    else:
        monkeypatch.setattr(words, "MAX_PAGE_CHARS", 1)
    document = page(by_column(STOCK))
    assert document.text == in_drawing_order(by_column(STOCK))
    assert reason in document.note
    assert document.is_provisional


def test_an_exponent_that_is_drawn_last_follows_its_number():
    commands = [typed("10"), typed("cells", 31), typed("Counted", y=20), typed("5", 23.4, 54, size=8)]
    assert page(commands).text == "10^5 cells\nCounted"
