"""A PDF's characters come from pdfium where pypdf's are wrong, and those that neither can read are marked."""

import pytest

from tests.doubles.documents import drawn_pdf, typed
from tests.unit.tables.documents.reading import read
from wsaios.tables.documents.pdf.characters import best_reading
from wsaios.tables.documents.pdf.lines import Span

DIGIT_WIDTH = 6.67


def digits(number, shifts):
    return "".join(typed(digit, 60 + DIGIT_WIDTH * at + shift) for at, digit in enumerate(number) for shift in shifts)


def best_text(drawn, shown):
    words = [Span(text, 60 * at, 60 * at + 20, 0, 10, at) for at, text in enumerate(shown.split())]
    return best_reading(drawn, words, lambda: words).text


def with_names(text, differences, **options):
    return read("a.pdf", drawn_pdf(typed(text), font=f"/Encoding << /Differences [{differences}] >>"), **options)


def with_code_mapped_to_nul(commands):
    entries = "1 begincodespacerange <00> <ff> endcodespacerange\n1 beginbfchar\n<23> <0000>\nendbfchar"
    mapping = f"<< /Length {len(entries)} >>\nstream\n{entries}\nendstream"
    return read("a.pdf", drawn_pdf(commands, font="/ToUnicode 5 0 R", objects=(mapping,)))


@pytest.mark.parametrize("number", ["7", "250", "1100", "4040"])
@pytest.mark.parametrize("shifts", [[0], [0, 0.3], [0, 0.2, 0.4, 0.6]], ids=["once", "twice", "four times"])
def test_a_number_that_is_overprinted_to_look_bold_is_read_once(number, shifts):
    whole = "".join(typed(number, 60 + shift) for shift in shifts)
    for commands in (digits(number, shifts), whole):
        document = read("a.pdf", drawn_pdf(typed("Due") + commands))
        assert (document.text.split(), document.note) == (["Due", number], "")


@pytest.mark.parametrize(
    "written, differences, text",
    [
        ("12 of 21 in/out", "49 /one.tf /two.tf", "12 of 21 in/out"),
        ("Net #40", "35 /minus.tf", "Net \u221240"),
        ("Net #40", "35 /uni2212", "Net \u221240"),
        ("The o#ce", "35 /f_f_i", "The office"),
        ("1 #le", "35 /f_i 49 /one.tf", "1 file"),
        ("abcde", "97 /uni0412 /uni0441 /uni0435 /uni0433 /uni043E", "\u0412\u0441\u0435\u0433\u043e"),
    ],
)
def test_glyph_names_become_characters(written, differences, text):
    document = with_names(written, differences)
    assert (document.text.replace("\ufb03", "ffi"), document.unread, document.note) == (text, "", "")


def test_a_font_with_meaningless_names_stays_marked_although_its_codes_look_like_letters():
    assert with_names("word " * 80 + "ABCDE", "65 /g7 /g3 /g9 /g4 /g8").unread == "garbled page 1"


def test_a_sign_that_only_pdfium_knows_is_read():
    sign = "/Span << /ActualText (-) >> BDC (#) Tj EMC"
    document = with_code_mapped_to_nul(f"BT /F1 12 Tf 10 50 Td (Net ) Tj {sign} (40) Tj ET")
    assert (document.text, document.unread) == ("Net -40", "")


def test_a_sign_that_neither_library_knows_is_marked_and_not_guessed():
    document = with_code_mapped_to_nul(typed("Net #40"))
    assert (document.text, document.unread, document.is_scan) == ("Net 40", "some characters on page 1", False)


@pytest.mark.parametrize(
    "drawn, shown",
    [("שלום 2255", "םולש 25"), ("https://a.example", "https:/a.example"), ("\ufb01le", "file"), ("11 25", "11 2")],
    ids=["right to left", "slash", "ligature", "lost digit"],
)
def test_other_differences_keep_the_text_of_pypdf(drawn, shown):
    assert best_text(drawn, shown) == drawn


def test_a_space_that_only_pypdf_finds_stays():
    assert best_text("Last term: \x0040", "Lastterm: -40") == "Last term: -40"


def test_a_symbol_that_pypdf_reads_as_the_next_letter_is_no_overprint():
    assert best_text("n new\nitems", "■ new items") == "n new\nitems"
