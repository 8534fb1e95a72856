"""A table that continues on the next page keeps its columns, and other pages keep their text."""

import pytest

from tests.doubles.documents import drawn_pdf, typed
from tests.unit.tables.documents.reading import read

HEADINGS = ["Date", "Details", "Debit", "Credit"]
FIRST = [HEADINGS, ["1 June", "Water board", "31.40", ""], ["2 June", "Wages", "", "900.00"]]
DEBITS = [["8 June", "Ferry", "12.00", ""], ["9 June", "Mill Lane Illustrated Little Library", "7.25", ""]]
CREDITS = [[day, details, "", amount] for day, details, amount, _ in DEBITS]
DIGIT_POINTS = 5.56
POINT_POINTS = 2.78


def table(rows, *, top=700, lefts=(40, 110, 300, 380, 460), aligns_right=False):
    commands = ""
    for number, row in enumerate(rows):
        for left, text in zip(lefts, row, strict=False):
            width = DIGIT_POINTS * (len(text) - 1) + POINT_POINTS
            shift = 45 - width if aligns_right and "." in text else 0
            commands += typed(text, left + shift, top - 14 * number, size=10) if text else ""
    return commands


def texts(*pages, **options):
    return read("a.pdf", drawn_pdf(*pages), **options).text.split("\n\n")


def heading_of(amount, pages):
    lines = "\n".join(pages).splitlines()
    headings = next(line for line in lines if "Debit" in line)
    position = next(line.index(amount) for line in lines if amount in line)
    return next((word for word in ("Debit", "Credit") if 0 <= position - headings.index(word) <= 6), None)


@pytest.mark.parametrize("aligns_right", [False, True])
@pytest.mark.parametrize("rows, heading", [(DEBITS, "Debit"), (CREDITS, "Credit"), (CREDITS[:1], "Credit")])
def test_amounts_stand_under_the_headings_of_the_page_before(rows, heading, aligns_right):
    pages = texts(table(FIRST, aligns_right=aligns_right), table(rows, aligns_right=aligns_right))
    assert heading_of("12.00", pages) == heading


def test_the_first_page_keeps_its_text():
    assert texts(table(FIRST), table(CREDITS))[0] == texts(table(FIRST))[0]


@pytest.mark.parametrize("rows, heading", [(DEBITS, "Debit"), (CREDITS, "Credit")])
def test_a_table_continues_past_headers_footers_and_other_pages(rows, heading):
    header = table([["Harbour Bank", "", "Account 4471"]], top=760)
    footer = table([["Harbour Bank is a member of the deposit scheme.", "", "", "Page 1"]], top=40)
    first = [[*HEADINGS, "Balance"], *([*row, "50.00"] for row in FIRST[1:])]
    parts = (first, first[1:], [[*row, "60.00"] for row in rows])
    pages = texts(*(header + table(part) + footer for part in parts))
    assert heading_of("12.00", pages) == heading
    alone = texts(header + table(parts[2]) + footer)[0]
    assert pages[2].splitlines()[0] == alone.splitlines()[0]


def test_headings_are_placed_if_only_the_next_page_fills_the_last_column():
    pages = texts(table(FIRST[:2]), table(CREDITS))
    assert (heading_of("31.40", pages), heading_of("12.00", pages)) == ("Debit", "Credit")


def test_equal_rows_keep_their_own_columns():
    first = [[*HEADINGS, "Fee"], *FIRST[1:], ["3 June", "Card", "", "", "2.00"]]
    debit, credit = texts(table(first), table([DEBITS[0], CREDITS[0]]))[1].splitlines()
    assert debit.index("12.00") < credit.index("12.00")


FULL = [["8 June", "Ferry", "12.00", "3.00"], ["9 June", "Bus", "7.25", "1.00"]]


@pytest.mark.parametrize(
    "pages",
    [
        [table([HEADINGS, *FULL]), table(FULL)],
        [table([HEADINGS, *DEBITS]), table(DEBITS)],
        [table(FIRST), table(FIRST[1:])],
        [table(FIRST), table([HEADINGS, *DEBITS])],
        [table(FIRST), table([["Day", "Trip", "Fare"], *DEBITS])],
        [table(FIRST), table([["From", "Fare", "7", "8"]], lefts=(60, 150, 340, 420)) + table(DEBITS, top=686)],
        [table(FIRST), table(DEBITS, lefts=(60, 150, 340))],
        [table(FIRST), typed("Notes", 40, 700), table(DEBITS)],
        [table([HEADINGS, *FULL]), table([["", "", "Total", "4.00"]])],
        [table(FIRST), table([["Terms apply."]] * 20 + DEBITS)],
        [table(FIRST + [["Terms apply."]] * 20), table(DEBITS)],
    ],
    ids=[
        "full rows",
        "last column unused",
        "both columns used",
        "repeated headings",
        "other headings",
        "other first row",
        "other columns",
        "page between",
        "totals",
        "text above",
        "text below",
    ],
)
def test_other_pages_read_as_they_do_alone(pages):
    assert texts(*pages) == [texts(page)[0] for page in pages]


ORDER = [["Item", "Size", "Count", "Price", "Amount"], ["Paper", "Large", "2", "3.00", "6.00"]]
ORDER += [["Ink", "Small", "1", "9.00", "9.00"]]


@pytest.mark.parametrize(
    "first, second",
    [
        (ORDER, table([["Invoice", "", "", "", "1002"], *ORDER])),
        (ORDER, typed("Terms apply.", 40, 700) + table([["Harbour Ltd", "", "", "", "2"]], top=40)),
        (ORDER, table([["Account", "", "12345678"], ["Amount", "", "15.00"]])),
        (ORDER, typed("Members", 40, 725, size=14) + table([["North", "", "120", "130"], ["South", "", "80", "95"]])),
        (FIRST, table([["Monthly", "Card fee", "2.00"], ["Yearly", "Safe", "40.00"]])),
    ],
    ids=["next invoice", "page number", "payment slip", "new title", "no dates"],
)
def test_lines_that_only_share_the_margins_of_a_table_do_not_continue_it(first, second):
    assert texts(table(first), second) == [*texts(table(first)), *texts(second)]


def test_a_table_continues_below_its_repeated_title():
    first = typed("Payments", 40, 725, size=14) + table(FIRST)
    second = typed("Payments, continued", 40, 725, size=14) + table(CREDITS)
    assert heading_of("12.00", texts(first, second)) == "Credit"


def test_a_table_with_two_cells_in_each_row_continues():
    first, second = ([row[1:] for row in rows] for rows in (FIRST, CREDITS))
    assert (
        heading_of("12.00", texts(table(first, lefts=(40, 300, 380)), table(second, lefts=(40, 300, 380)))) == "Credit"
    )


def test_a_report_that_is_typed_with_spaces_keeps_them():
    headings = "Date      Details        Debit     Credit"
    debit = "1 June    Water          31.40"
    credit = "2 June    Wages                    90.00"
    pages = [[headings, debit, credit], [credit, credit]]
    commands = [table([[line] for line in lines]) for lines in pages]
    data = drawn_pdf(*commands, font=f"/FirstChar 32 /LastChar 126 /Widths [{'600 ' * 95}]")
    assert read("a.pdf", data).text == "\n\n".join(map("\n".join, pages))
