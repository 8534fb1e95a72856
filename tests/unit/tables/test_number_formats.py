"""The texts that prompts get for numbers that mean something else without their format in a workbook."""

import openpyxl
import pytest

from tests.unit.tables.workbooks import workbook
from wsaios.tables.excel.number_formats import meaningful_format
from wsaios.tables.options import DETECT
from wsaios.tables.table import Table

ACCOUNTING = '_("$"* #,##0.00_);_("$"* \\(#,##0.00\\);_("$"* "-"??_);_(@_)'
SCALED = '[>=1000000]0.0,,"M";[>=1000]0.0,"K";0'


def table_of(folder, cells, prompt_columns=("when",)):
    table = workbook(folder, cells).table(DETECT, ["when"], "when")
    table.set_prompt_columns(prompt_columns)
    return table


@pytest.mark.parametrize(
    "value, code, text",
    [
        (0.075, "0.0%", "7.5%"),
        (0.07, "0%", "7%"),
        (0.123456, "0%", "12.3456%"),
        (1, "0%", "100%"),
        (1e-9, "0%", "0.0000001%"),
        (-0.5, "0.00%;[Red]-0.00%", "-50%"),
        (7.5, '0.0"%"', "7.5%"),
        (7.5, r"0.0\%", "7.5%"),
        (0.0625, "[h]:mm:ss", "1:30:00"),
        (1.5, "[h]:mm", "36:00:00"),
        (2134, "00000", "02134"),
        (21341234, r"00000\-0000", "021341234"),
        (7, '"No. "000', "No. 007"),
        (12, '"INV-"0000', "INV-0012"),
        (12.5, "$#,##0.00", "$12.5"),
        (-12, '"$"#,##0.00_);("$"#,##0.00)', "-$12"),
        (-12, ACCOUNTING, "-$12"),
        (0, ACCOUNTING, "$0"),
        (1234.5, 44, "$1234.5"),
        (-12, 44, "-$12"),
        (-12, '0" Dr";0" Cr"', "12 Cr"),
        (-1.5, '"D +"0.0;"R +"0.0', "R +1.5"),
        (-12, '0;"▲"0', "▲12"),
        (-12, '0" kg";-0" kg less"', "-12 kg less"),
        (-12, '"$"0;[Red]"$"0', "-$12"),
        (1234567890, r"000\.000\.000\-00", "012.345.678-90"),
        (123456, '0"."00', "1234.56"),
        (12.5, r"#,##0.00\ [$€-407];[Red]\-#,##0.00\ [$€-407]", "12.5 €"),
        (12.5, '_-[$CHF]\\ * #,##0.00_-;_-[$CHF]\\ * "-"??_-', "CHF 12.5"),
        (12.5, 'General" kg"', "12.5 kg"),
        (12.5, r"0.0\ \k\m", "12.5 km"),
        (12.5, "0.00元", "12.5元"),
        (12345, SCALED, "12.345K"),
        (2500000, SCALED, "2.5M"),
    ],
)
def test_a_prompt_gets_the_unrounded_number_with_its_meaning(tmp_path, value, code, text):
    table = table_of(tmp_path, [(value, code), (5, "General")])
    assert [row.shown for row in table.rows()] == [{"when": text}, None]
    assert table.reading() == {"adjusted": ["shown"]}, "the batch needs another key"


@pytest.mark.parametrize(
    "value, code",
    [
        (7.5, '_(* #,##0.00_);_(* \\(#,##0.00\\);_(* "-"??_);_(@_)'),
        (7.5, "#,##0.00_€;[Red]-#,##0.00"),
        (7.5, '0.0;-0.0;"none"'),
        (7.5, "[$-409]0.0"),
        (46000, 'yyyy"年"m"月"d"日"'),
        ("$5", '"$"0'),
        ("7.5%", "0%"),
        (True, "0%"),
        (90210, "00000"),
        ("02134", "00000"),
        (5, "#,##0.00"),
        (5, "# ??/100"),
        (5, "0E+00"),
        (5, SCALED),
        (12345, "#,##0,"),
        (12345, '0"."0,"万"'),
        (0.0625, "h:mm:ss"),
    ],
)
def test_any_other_value_stays_as_it_is_and_keeps_the_key(tmp_path, value, code):
    table = table_of(tmp_path, [(value, code)])
    assert ([row.shown for row in table.rows()], table.reading()) == ([None], None)


def test_the_values_and_the_other_columns_stay_numbers(tmp_path):
    cells = [(0.075, "0.0%"), (0.0625, "[h]:mm:ss")]
    assert [row.values for row in table_of(tmp_path, cells).rows()] == [{"when": 0.075}, {"when": 5400.0}]
    assert [row.shown for row in table_of(tmp_path, cells, ["other"]).rows()] == [None, None]


def test_each_row_of_a_merged_cell_has_its_format(tmp_path):
    book = openpyxl.Workbook()
    for row in (["name", "rate"], ["a", 0.5], ["b", None]):
        book.active.append(row)
    book.active["B2"].number_format = "0%"
    book.active.merge_cells("B2:B3")
    book.save(tmp_path / "a.xlsx")
    table = Table(tmp_path / "a.xlsx", "a.xlsx")
    table.set_prompt_columns(["rate"])
    assert [row.shown for row in table.rows()] == [{"rate": "50%"}] * 2


def test_a_format_that_only_rounds_does_not_slow_the_reader_down():
    assert [meaningful_format(code) for code in ("General", "#,##0.00", "0.0;[Red]-0.0")] == [None] * 3


def test_a_format_beyond_the_limit_of_excel_is_ignored():
    assert meaningful_format("0%".rjust(255)) is not None
    assert meaningful_format("0%".rjust(256)) is None
