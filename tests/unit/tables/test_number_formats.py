"""The notes on numbers that mean something else without their format in a workbook."""

import pytest

from tests.unit.tables.workbooks import workbook
from wsaios.tables.options import DETECT
from wsaios.tables.progress import UNREPORTED


def notes_on(folder, cells, prompt_columns=("when",)):
    table = workbook(folder, cells).table(DETECT, ["when"], "when")
    table.load(UNREPORTED)
    table.note_changed_numbers(prompt_columns)
    assert table.reading() is None, "the batch's key must stay the same"
    return table.notes


@pytest.mark.parametrize(
    "cells, change",
    [
        ([(0.075, "0.0%")], "percentages"),
        ([(1, "0%")], "percentages"),
        ([("n/a", "0%"), *[(5, "General")] * 300, (0.5, "0.00%;[Red]-0.00%")], "percentages"),
        ([(0.0625, "[h]:mm:ss")], "durations"),
        ([(90210, "00000"), (2134, "00000")], "leading zeros"),
        ([(21341234, r"00000\-0000")], "leading zeros"),
        ([(7, '"No. "000')], "leading zeros"),
        ([(1200, "$#,##0"), (0.075, "0.0%")], "percentages"),
        ([(0, '"$"#,##0.00_);("$"#,##0.00)')], "the currency sign or unit '$'"),
        ([(12.5, "$#,##0.00")], "the currency sign or unit '$'"),
        ([(12.5, r"#,##0.00\ [$€-407];[Red]\-#,##0.00\ [$€-407]")], "the currency sign or unit '€'"),
        ([(12.5, '_-[$CHF]\\ * #,##0.00_-;_-[$CHF]\\ * "-"??_-')], "the currency sign or unit 'CHF'"),
        ([(12.5, '0.0" kg"')], "the currency sign or unit 'kg'"),
        ([(12.5, r"0.0\ \k\m")], "the currency sign or unit 'km'"),
        ([(12.5, "0.00元")], "the currency sign or unit '元'"),
        ([(12.5, '0.0"°"')], "the currency sign or unit '°'"),
        ([(7.5, '0.0"%"')], "the currency sign or unit '%'"),
        ([(7.5, r"0.0\%")], "the currency sign or unit '%'"),
    ],
)
def test_a_column_of_the_prompt_is_named(tmp_path, cells, change):
    [note] = notes_on(tmp_path, cells)
    assert f"'when' has {change}" in note
    assert notes_on(tmp_path, cells, prompt_columns=["other"]) == []


@pytest.mark.parametrize(
    "value, number_format",
    [
        (7.5, '_(* #,##0.00_);_(* \\(#,##0.00\\);_(* "-"??_);_(@_)'),
        (7.5, "#,##0.00_€;[Red]-#,##0.00"),
        (7.5, '0.0;-0.0;"none"'),
        (7.5, "[$-409]0.0"),
        (46000, 'yyyy"年"m"月"d"日"'),
        ("$5", '"$"0'),
        ("7.5%", "0%"),
        (90210, "00000"),
        ("02134", "00000"),
        (5, "#,##0.00"),
        (5, "# ??/100"),
        (5, "0E+00"),
        (0.0625, "h:mm:ss"),
    ],
)
def test_a_value_that_is_sent_as_it_is_shown_gets_no_note(tmp_path, value, number_format):
    assert notes_on(tmp_path, [(value, number_format), (12345, "General")]) == []
