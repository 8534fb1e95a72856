"""A PDF gets a note if its text has an amount that its page does not show."""

from contextlib import closing

import pytest

from tests.doubles.documents import SCAN, drawn_pdf, typed
from tests.unit.tables.documents.reading import read
from wsaios.tables.documents.pdf import words

SHOWN = typed("Ferry tickets", y=80) + typed("Total 120.00", y=60)
OTHER = typed("Total 980.00", y=20)
BOX = "0 10 200 30 re f "


def styled(style, commands=OTHER):
    return f"q {style} {commands} Q "


@pytest.mark.parametrize(
    "commands",
    [
        styled("3 Tr"),
        styled("1 g"),
        styled("0 0 0 0 k"),
        BOX + OTHER,
        OTHER + styled("1 g", BOX),
        typed("Total 980.00", y=20, size=0.5),
        typed("Total 980.00", y=-40),
        typed("Total 980.00", x=400),
        styled("3 Tr", typed("Total 980.00", y=60)),
    ],
    ids=["unpainted", "white", "no ink", "on black", "covered", "tiny", "below", "beside", "on other text"],
)
def test_an_unseen_amount_is_noted_and_stays_in_the_text(commands):
    document = read("a.pdf", drawn_pdf(typed("Cover"), SHOWN + commands))
    assert "invisible or off the page" in document.note
    assert "980.00" in document.text
    assert not document.unread


@pytest.mark.parametrize("amount", ["$980", "EUR 1,980", "980 USD", "1.980,00"])
def test_an_amount_has_decimals_or_a_currency(amount):
    assert read("a.pdf", drawn_pdf(SHOWN + styled("1 g", typed(amount, y=20)))).note


def test_a_background_picture_does_not_make_a_scan():
    assert read("a.pdf", drawn_pdf(SCAN + SHOWN + styled("3 Tr"))).note


@pytest.mark.parametrize(
    "commands",
    [
        SHOWN + OTHER,
        SHOWN + styled("0.8 g"),
        SHOWN + BOX + styled("1 g"),
        SHOWN + styled("3 Tr", typed("Page 2 of 3, printed on 12.03.2026", y=20)),
        SHOWN + styled("3 Tr", typed("120.00", y=20)),
        SHOWN + OTHER + styled("1 g", BOX) + OTHER,
        SCAN + styled("3 Tr", SHOWN + OTHER),
        SCAN + styled("3 Tr", SHOWN + OTHER) + typed("Received", 200),
        styled("30 0 0 10 0 0 cm", "/Form Do") + styled("3 Tr", SHOWN + OTHER) + typed("Received", 200),
        SHOWN + OTHER + SCAN,
    ],
    ids=[
        "black",
        "grey",
        "white on black",
        "no amount",
        "also shown",
        "drawn again",
        "scan",
        "stamped",
        "in a form",
        "under a scan",
    ],
)
def test_other_pages_get_no_note(commands):
    assert read("a.pdf", drawn_pdf(commands)).note == ""


@pytest.mark.parametrize("commands, is_noted", [(OTHER, False), (styled("1 g"), True)])
def test_a_page_may_be_turned(commands, is_noted):
    data = drawn_pdf(SHOWN + commands).replace(b"/Annots []", b"/Rotate 90")
    assert bool(read("a.pdf", data).note) == is_noted


def test_a_page_that_cannot_be_drawn_keeps_its_text(monkeypatch):
    data = drawn_pdf(SHOWN + OTHER)
    expected = read("a.pdf", data)
    monkeypatch.setattr(words, "has_unseen_amount", lambda *_: 1 / 0)
    assert read("a.pdf", data) == expected


def test_the_search_leaves_the_words_of_later_documents_where_they_are():
    def with_missing_font(name, width, flags):
        font = f"/FirstChar 32 /LastChar 126 /Widths [{f'{width} ' * 95}] /FontDescriptor << {flags} >>"
        return drawn_pdf(SHOWN, font=font).replace(b"Helvetica", name)

    def later_words():
        with closing(words.WordReader(drawn_pdf(SHOWN).replace(b"Helvetica", b"Missing-B"))) as reader:
            return reader.words(0)

    before = later_words()
    assert read("a.pdf", with_missing_font(b"Missing-A", 900, "/Flags 32 /StemV 200")).note == ""
    assert later_words() == before
