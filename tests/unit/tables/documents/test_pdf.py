"""The text of a PDF has what was typed onto it, and the pages that cannot be read are named."""

import pytest

from tests.doubles.documents import SCAN, drawn_pdf, typed
from tests.unit.tables.documents.reading import read
from wsaios.kernel.errors import InputError
from wsaios.tables.documents.pdf import text as pdf


def widget(entries):
    return f"<< /Subtype /Widget {entries} >>"


@pytest.mark.parametrize(
    "annotations, added",
    [
        (widget("/FT /Tx /T (f1) /TU (Name:) /V (Ann)"), "\nName: Ann"),
        (widget("/FT /Tx /T (blank) /V ( )") + widget("/FT /Btn /T (box) /V /Off"), ""),
        (widget("/FT /Sig /T (signed) /V << /Name (x) >>") + widget("/FT /Tx /F 2 /T (hidden) /V (x)"), ""),
        (widget("/FT /Btn /T (agreed) /V /Yes"), "\nagreed: Yes"),
        (widget("/FT /Ch /T (land) /V [(de) (fr)] /Opt [[(de) (Germany)] [(fr) (France)]]"), "\nland: Germany, France"),
        (widget("/Parent 5 0 R") * 2, "\nsize: large"),
        (widget("/Parent 5 0 R /F 2") + widget("/Parent 5 0 R /F null"), "\nsize: large"),
        (
            widget("/Parent 5 0 R /TU (S) /AP << /N << /0 4 0 R >> >>")
            + widget("/Parent 5 0 R /TU (L) /AP << /N << /1 4 0 R >> >>"),
            "\nL: large",
        ),
        (widget("/FT /Btn /T (agreed) /AS /Yes"), "\nagreed: Yes"),
        (widget("/FT /Tx /T (name) /V (Ann) /Parent << /T (buyer) >>"), "\nbuyer.name: Ann"),
        (widget("/FT /Tx /T (password) /Ff 8192 /V (x)"), ""),
        ("<< /Subtype /FreeText /Contents (Paid) >> << /Subtype /Link /Contents (x) >>", "\nPaid"),
    ],
)
def test_filled_fields_follow_the_text_of_their_page(annotations, added):
    group = "<< /FT /Btn /T (size) /V /1 /Opt [(small) (large)] >>"
    document = read("a.pdf", drawn_pdf(typed("One"), typed("Two"), annotations=annotations, objects=(group,)))
    assert (document.text, document.unread) == (f"One{added}\n\nTwo", "")


def form_lines(entries, *, rectangle="100 47 200 61", turn="", **options):
    labels = turn + typed("Rent", y=80) + typed("Heating") + typed("Water", y=5)
    text = read("a.pdf", drawn_pdf(labels, annotations=widget(f"{entries} /Rect [{rectangle}]")), **options).text
    return [" ".join(line.split()) for line in text.splitlines()]


@pytest.mark.parametrize("name", ["costs[0].f2_07[0]", "Text12", "undefined_3", "Textfeld 4", "17"])
@pytest.mark.parametrize(
    "place",
    [{}, {"rectangle": "10 32 90 46"}, {"rectangle": "39 100 53 200", "turn": "0 1 -1 0 100 0 cm "}],
    ids=["beside", "below", "turned"],
)
def test_a_value_without_a_telling_name_also_stands_beside_its_label(name, place):
    assert form_lines(f"/FT /Tx /T ({name}) /V (85)", **place) == ["Rent", "Heating 85", "Water", f"{name}: 85"]


def test_a_ticked_box_stands_before_its_label():
    assert form_lines("/FT /Btn /T (Check Box3) /V /1", rectangle="0 49 8 57")[1] == "☒ Heating"


@pytest.mark.parametrize("entries", ["/T (heating)", "/T (f1) /TU (Gas)", "/T (f1) /F 2", "/T (f1) /Ff 8192"])
def test_named_hidden_and_password_values_leave_the_page_as_it_is(entries):
    assert form_lines(f"/FT /Tx {entries} /V (85)")[:3] == ["Rent", "Heating", "Water"]


def test_a_field_too_small_to_see_leaves_the_page_as_it_is():
    assert form_lines("/FT /Tx /T (f1) /V (85)", rectangle="100 52 101 53")[:3] == ["Rent", "Heating", "Water"]


def test_a_value_right_beside_its_label_does_not_mix_the_other_boxes():
    boxes = typed("Sign and", y=25) + typed("date it", y=10) + typed("For office", 200, 25) + typed("use", 200, 10)
    field = widget("/FT /Tx /T (f1) /V (85) /Rect [60 47 160 61]")
    text = read("a.pdf", drawn_pdf(typed("Heating") + boxes, annotations=field)).text
    assert text.splitlines() == ["Heating 85", "Sign and", "date it", "For office", "use", "f1: 85"]


def test_a_field_that_no_page_refers_to_is_read():
    form = "/AcroForm << /Fields [5 0 R] >>"
    data = drawn_pdf(typed("One"), objects=("<< /FT /Tx /T (name) /V (Ann) >>",), catalog=form)
    assert read("a.pdf", data).text == "One\n\nname: Ann"


@pytest.mark.parametrize(
    "pages, unread",
    [
        ((SCAN, SCAN, typed("Typed"), SCAN + typed("Stamp")), "scanned pages 2-3, 5"),
        (("q 30 0 0 10 0 0 cm /Form Do Q",), "scanned page 2"),
        (("0 100 -300 0 300 0 cm BI /W 1 /H 1 /CS /G /BPC 8 ID x EI",), "scanned page 2"),
        (("0 0 m 1 1 l f " * 2000,), "scanned page 2"),
        ((typed("/g40/g81/g3/g12/g77"), typed("ab\x01\x02\x03\x04\x05")), "garbled pages 2-3"),
        (("", "q 300 0 0 100 0 0 cm Q 20 0 0 20 0 0 cm /Picture Do", SCAN + typed("word " * 50)), ""),
    ],
    ids=["scans", "in a form", "inline", "outlines", "garbled", "blank, logo and background"],
)
def test_pages_without_readable_text_are_named(pages, unread):
    document = read("a.pdf", drawn_pdf(typed("Cover"), *pages))
    assert (document.unread, document.is_scan) == (unread, bool(unread))


@pytest.mark.parametrize(
    "pages, failure",
    [
        ((SCAN,), ""),
        ((SCAN, SCAN, typed("Typed")), ""),
        ((SCAN, SCAN), "scanned, so its text would lack 2 of 3 pages"),
        ((SCAN, SCAN + typed("Stamp"), "", ""), "scanned, so its text would lack 2 of 5 pages"),
        ((SCAN, typed("/g40/g81/g3/g12/g77")), "scanned or garbled, so its text would lack 2 of 3 pages"),
    ],
)
def test_a_pdf_with_more_scanned_pages_than_readable_ones_fails(pages, failure):
    document = read("a.pdf", drawn_pdf(typed("Cover"), *pages))
    assert document.failure.removeprefix("most of the PDF is ") == failure
    assert document.text.startswith("Cover")


def test_a_form_that_only_a_viewer_lays_out_is_named():
    assert read("a.pdf", drawn_pdf(typed("Please wait"), catalog="/NeedsRendering true")).unread == "an XFA form"


def test_the_files_of_a_portfolio_are_named():
    assert read("a.pdf", drawn_pdf(typed("Cover"), catalog="/Collection << >>")).unread == "the files of a portfolio"


def test_stamps_and_strike_outs_are_named():
    document = read("a.pdf", drawn_pdf(typed("30"), annotations="<< /Subtype /Stamp >> << /Subtype /StrikeOut >>"))
    assert (document.text, document.unread) == ("30", "the stamps on page 1 and the strike-outs on page 1")


def test_a_damaged_field_does_not_cost_the_text():
    document = read("a.pdf", drawn_pdf(typed("One"), annotations=widget("/F (x)")))
    assert (document.text, document.unread) == ("One", "damaged page 1")


def test_a_page_that_would_take_too_much_memory_is_refused(monkeypatch):
    monkeypatch.setattr(pdf, "MAX_PAGE_MEMORY_BYTES", 100_000)
    with pytest.raises(InputError, match="page 2 has too many drawing commands"):
        read("a.pdf", drawn_pdf(typed("One"), "q Q " * 1000))


def test_a_page_is_limited_by_its_commands_and_not_by_their_bytes(monkeypatch):
    monkeypatch.setattr(pdf, "MAX_PAGE_MEMORY_BYTES", 100_000)
    assert read("a.pdf", drawn_pdf(typed("Map") + "123.456 234.567 l\n" * 250)).text == "Map"


STAMP = "Filed and sealed. " * 14


@pytest.mark.parametrize(
    "page, is_scan",
    [
        (SCAN + typed(STAMP, y=3, size=2), True),
        (SCAN + typed(STAMP, y=3, size=2) + typed(STAMP, y=95, size=2), True),
        (SCAN + "0 1 -1 0 15 0 cm " + typed(STAMP, x=2, y=0, size=0.8), True),
        (SCAN + typed(STAMP, y=3, size=2) + typed("A typed line"), False),
        (typed(STAMP, y=3, size=2), False),
    ],
    ids=["footer", "header and footer", "side", "text on a background", "no picture"],
)
def test_a_long_stamp_in_the_margins_does_not_hide_a_scan(page, is_scan):
    document = read("a.pdf", drawn_pdf(page))
    assert document.is_scan == is_scan
    assert "Filed and sealed." in document.text
