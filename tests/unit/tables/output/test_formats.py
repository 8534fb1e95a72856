"""What each format makes of awkward values."""

import io
import json
import threading

import openpyxl
import pyarrow.parquet as pq
import pytest

from tests.unit.batches.read_back import read_back
from wsaios.kernel.errors import InvalidInput
from wsaios.tables.output import parquet_file
from wsaios.tables.output import table as table_module
from wsaios.tables.output.formats import writer_for
from wsaios.tables.output.table import Table

TEXTS = ["two\nlines", "a\r\nb\rc", 'say "a, b"', "你好 😀", " padded ", "007", "1e5", "\x00\x07\x1b[0m", "_x0041_"]
MARKUP = ["<r>&amp;</r>", "https://example.org/", "{=1+1}", "#N/A"]
FORMULAS = ["=1+1", "+1+1", "-1+1", "- item", "@user", "\t=1", "\r=1"]


@pytest.fixture
def write(tmp_path):
    """Write one column, and return the rows that are read back and the warnings."""

    def write(extension, values, column="result"):
        path = tmp_path / f"r{extension}"
        lines = "".join(json.dumps({"row": row, column: value}) + "\n" for row, value in enumerate(values))
        warnings = writer_for(path)(Table(("row", column), io.BytesIO(lines.encode()), threading.Event()), path)
        assert list(tmp_path.iterdir()) == [path]
        header, *rows = read_back(path)
        return (header[1:], [row[1] if len(row) == 2 else row[1:] for row in rows], warnings)

    return write


@pytest.fixture
def row_by_row(monkeypatch):
    monkeypatch.setattr(table_module, "_CHUNK_BYTES", 1)


@pytest.mark.parametrize("extension", [".csv", ".xlsx", ".parquet"])
def test_text_is_unchanged(write, extension):
    assert write(extension, TEXTS + MARKUP)[:2] == (["result"], TEXTS + MARKUP)


@pytest.mark.parametrize("extension", [".xlsx", ".parquet"])
def test_formulas_are_stored_as_text(write, extension):
    assert write(extension, FORMULAS, "=name") == (["=name"], FORMULAS, [])


@pytest.mark.parametrize("extension", [".csv", ".xlsx", ".parquet"])
def test_a_table_without_rows_has_a_header(write, extension):
    assert write(extension, []) == (["result"], [], [])


@pytest.mark.parametrize(
    "name, values, width",
    [
        ("vendor", ["Nord", "Harbour Light Electrics", None], 25),
        ("vendor", ["北京市海淀区文具有限公司"], 26),
        ("vendor", ["BIRCH LANE PAPER"], 21),
        ("amount before tax", [1], 19),
        ("total", [12345678.25], 13),
        ("text", ["word " * 500], 60),
    ],
)
def test_a_column_of_a_workbook_is_as_wide_as_its_values_up_to_a_limit(write, tmp_path, name, values, width):
    write(".xlsx", values, name)
    assert int(openpyxl.load_workbook(tmp_path / "r.xlsx").active.column_dimensions["B"].width) == width


def test_csv_escapes_formulas_reversibly_and_says_so(write):
    _, cells, (warning,) = write(".csv", [*FORMULAS, "'=1", "'quoted'", -1])
    assert cells == [*(f"'{text}" for text in FORMULAS), "''=1", "'quoted'", "-1"]
    assert "apostrophe before 8 cells" in warning


def test_csv_leaves_negative_numbers_of_the_input_alone(write):
    assert write(".csv", ["-5", "-0.5e3", "-5+1", "+86"], "@a")[:2] == (["'@a"], ["-5", "-0.5e3", "'-5+1", "'+86"])


def test_csv_writes_other_values_as_json(write):
    values = [1, 0.1, True, None, [1.5, 2], {"好": None}]
    assert write(".csv", values) == (["result"], ["1", "0.1", "true", "", "[1.5,2]", '{"好":null}'], [])


def test_csv_starts_with_the_mark_that_excel_needs(write, tmp_path):
    write(".csv", ["好"])
    assert (tmp_path / "r.csv").read_bytes() == "\ufeffrow,result\r\n0,好\r\n".encode()


@pytest.mark.parametrize(
    "column, value, said", [("id", "007", "leading zeros"), ("id", 10**17, "long ids"), ("result", "a\0b", "NUL")]
)
def test_csv_warns_of_what_readers_may_change(write, column, value, said):
    _, cells, (warning,) = write(".csv", [value], column)
    assert cells == [str(value)]
    assert said in warning


def test_excel_keeps_types_and_digits(write):
    _, cells, warnings = write(".xlsx", [-1, 0.1 + 0.2, 1e-300, True, None, 10**15, [1, "a"], {"a": 1}])
    assert cells == [-1, 0.1 + 0.2, 1e-300, True, None, "1000000000000000", '[1,"a"]', '{"a":1}']
    assert cells[3] is True
    assert warnings == []


def test_excel_continues_long_text_in_further_columns(write):
    header, rows, (warning,) = write(".xlsx", ["x" * 32_767, "😀" * 32_767, "short"])
    assert header == ["result", "result (part 2)", "result (part 3)"]
    assert rows == [["x" * 32_767, None, None], ["😀" * 16_383, "😀" * 16_383, "😀"], ["short", None, None]]
    assert "'result (part 2)'" in warning


@pytest.mark.parametrize("rows, columns, said", [(1_048_576, 2, "1,048,575 rows"), (1, 16_385, "16,384 columns")])
def test_excel_refuses_more_than_a_sheet_holds(tmp_path, rows, columns, said):
    assert writer_for(tmp_path / "r.xlsx", rows - 1, columns - 1) is not None
    with pytest.raises(InvalidInput, match=said):
        writer_for(tmp_path / "r.xlsx", rows, columns)


@pytest.mark.usefixtures("row_by_row")
@pytest.mark.parametrize(
    "values",
    [
        [None, None],
        [None, 1, 2**63 - 1],
        [1, None, 0.1],
        [True, False],
        [[], None, [1, 0.25], [None]],
        [[[1], []], [[2, 3]]],
        [{"label": "a", "scores": [1]}, None, {"scores": [0.5], "label": None}],
    ],
)
def test_parquet_gives_regular_values_their_own_type(write, values):
    assert write(".parquet", values) == (["result"], values, [])


@pytest.mark.usefixtures("row_by_row")
@pytest.mark.parametrize(
    "values",
    [
        [1, "1", None, [1], {"a": 1}],
        [1, True],
        [2**63],
        [2**53 + 1, 0.5],
        [[1], ["a"]],
        [{}],
        [{"a": 1}, {"b": 1}],
        [{"a": 1}, {"a": "b"}],
        [json.loads("[" * 60 + "]" * 60)],
    ],
)
def test_parquet_stores_irregular_values_as_json_and_says_so(write, values):
    _, cells, (warning,) = write(".parquet", values)
    assert repr([cell and json.loads(cell) for cell in cells]) == repr(values)
    assert "'result'" in warning
    assert "JSON text" in warning


@pytest.mark.usefixtures("row_by_row")
def test_parquet_is_written_in_row_groups(write, tmp_path, monkeypatch):
    monkeypatch.setattr(parquet_file, "_ROW_GROUP_BYTES", 1000)
    values = [str(row) * 600 for row in range(5)]
    assert write(".parquet", values)[1] == values
    assert pq.read_metadata(tmp_path / "r.parquet").num_row_groups == 3
