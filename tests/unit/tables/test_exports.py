"""The exports of other programs give the right rows, and a note wherever the file leaves a doubt."""

import io

import openpyxl
import pytest
import xlsxwriter

from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.tables.options import TableOptions
from wsaios.tables.table import Table

QUALTRICS = 'StartDate,Q1\nStart Date,Why?\n"{""ImportId"":""startDate""}","{""ImportId"":""QID1""}"\n'


def opened(data, name="in.csv", wanted=("text",), **options):
    return Table(io.BytesIO(data.encode() if isinstance(data, str) else data), name, TableOptions(**options), wanted)


def values(table):
    return [row.values for row in table.rows()]


def column(table, name="text"):
    return [row.values[name] for row in table.rows()]


def workbook(rows, change=lambda sheet: None):
    book = openpyxl.Workbook()
    for row in rows:
        book.active.append(row)
    change(book.active)
    book.save(stream := io.BytesIO())
    return stream.getvalue()


@pytest.mark.parametrize(
    "data, first",
    [
        ("tag,text,tag\na,b,c\n", {"tag (1)": "a", "text": "b", "tag (2)": "c"}),
        ("tag,text,tag,tag (1)\na,b,c,d\n", {"tag (1)_": "a", "text": "b", "tag (2)": "c", "tag (1)": "d"}),
        ("text,,,\na,,,\nb,,a remark,\n", {"text": "a", "column 3": ""}),
        (",text\nAnn,a\n", {"column 1": "Ann", "text": "a"}),
        (",text\n0,a\n", {"text": "a"}),
    ],
)
@pytest.mark.parametrize("as_sheet", [False, True])
def test_columns_that_repeat_or_have_no_name_are_kept_under_their_own_names(data, first, as_sheet):
    table = opened(workbook(line.split(",") for line in data.splitlines()) if as_sheet else data)
    assert values(table)[0] == first
    assert not table.findings.adjusted


def test_one_of_several_columns_with_the_same_name_can_be_chosen():
    assert column(opened("tag,tag\na,b\n", wanted=["tag (2)"]), "tag (2)") == ["b"]


@pytest.mark.parametrize("end", ["\n", "\t\r\n"])
@pytest.mark.parametrize("before", [0, 3000])
@pytest.mark.parametrize(
    "texts",
    [
        ['"To be" is a verb'],
        ['"I have had enough.', "It was cold.", 'We leave."'],
        ['"Never closed', "plain"],
        ['"A whole title"', 'a 5" disk'],
    ],
)
def test_tsv_without_quoting_is_read_wherever_its_first_quote_is(texts, before, end):
    texts = ["filler " * 20] * before + texts
    data = "id\ttext\n" + "".join(f"{number}\t{text}{end}" for number, text in enumerate(texts))
    assert column(opened(data, "in.txt")) == texts


@pytest.mark.parametrize("quoted, text", [('"two\nlines"', "two\nlines"), ('"a\tb"', "a\tb"), ('"a ""b"""', 'a "b"')])
def test_tsv_with_quoting_is_read_without_a_note(quoted, text):
    table = opened(f"id\ttext\n1\t{quoted}\n", "in.tsv")
    assert (column(table), table.notes, table.findings.adjusted) == ([text], [], set())


def test_a_quoted_tab_does_not_move_text_into_an_empty_last_column():
    table = opened('id\ttext\tremark\n1\t"a\tb"\t\n2\tc\t\n', "in.tsv")
    assert (column(table), column(table, "remark"), table.findings.adjusted) == (["a\tb", "c"], ["", ""], set())


def test_a_quoted_header_shows_that_the_file_has_quoting():
    assert column(opened('"id"\t"text"\n1\ta 5" disk\n2\t"b"\n', "in.tsv")) == ['a 5" disk', "b"]


def test_an_option_settles_the_quoting_where_the_file_cannot():
    data = 'id\ttext\n1\t"Yes"\n'
    assert column(table := opened(data, "in.tsv")) == ["Yes"]
    assert 'quoting="none"' in table.notes[0]
    assert column(opened(data, "in.tsv", quoting="none")) == ['"Yes"']
    assert column(opened('id\ttext\n1\t"a\n2\tb"\n', "in.tsv", quoting="standard")) == ["a\n2\tb"]


@pytest.mark.parametrize("wanted, adjusted", [(["product"], {"merged"}), (["text"], set())])
def test_a_merged_cell_belongs_to_each_of_its_rows(wanted, adjusted):
    rows = [["product", "text"], ["Kettle", "a"], [None, "b"], [], [None, "c"], [None, "d"]]
    table = opened(workbook(rows, lambda sheet: sheet.merge_cells("A2:A5")), wanted=wanted)
    assert column(table, "product") == ["Kettle", "Kettle", "Kettle", ""]
    assert table.findings.adjusted == adjusted


def test_a_merged_cell_counts_towards_the_limit_for_each_of_its_rows():
    rows = [["product", "text"], ["x" * 30_000, "a"], *([None, "b"] for _ in range(50))]
    data = workbook(rows, lambda sheet: sheet.merge_cells("A2:A52"))
    with pytest.raises(InputError, match="MiB when decompressed"):
        values(Table(io.BytesIO(data), "in.xlsx", max_bytes=1 << 20))


def test_a_formula_without_a_result_fails_its_row_only_if_it_is_used():
    data = workbook([["text", "total"], ["a", "=1+1"], ["b", 3]])
    assert [row.failure[:35] for row in opened(data, wanted=["total"]).rows()] == [
        "the formula in B2 has no stored res",
        "",
    ]
    assert not any(row.failure for row in opened(data).rows())


@pytest.mark.parametrize("results, failed", [([0, 0], 2), ([0, 2], 0), (["a", "b"], 0)])
def test_the_zeros_that_xlsxwriter_stores_for_all_formulas_are_no_results(results, failed):
    with xlsxwriter.Workbook(stream := io.BytesIO()) as book:
        (sheet := book.add_worksheet()).write(0, 0, "text")
        for line, result in enumerate(results, 1):
            sheet.write_formula(line, 0, "=1+1", None, result)
    assert sum(bool(row.failure) for row in opened(stream.getvalue()).rows()) == failed


@pytest.mark.parametrize(
    "data, kept, is_certain",
    [
        (f"{QUALTRICS}1,a\n{QUALTRICS}2,b\n", [3, 7], True),
        ("Q1\na\nQ1\nb\n", [1, 3], False),
        ("StartDate,EndDate,Q1\nStart Date,End Date,Why?\n1,2,a\n1,2,b\n", [2, 3], False),
        ("Respondent ID,Q1\n,Open-Ended Response\n1,a\n2,b\n", [2, 3], False),
        ('"key",Q1\n1,a\n\ufeff"key",Q1\n2,b\n', [1, 3], True),
    ],
)
def test_further_header_rows_are_left_out_if_certain_and_otherwise_noted(data, kept, is_certain):
    table = opened(data, wanted=["Q1"])
    assert len(values(table)) == (2 if is_certain else kept[-1])
    assert ('skip="headers"' in table.notes[-1], "headers" in table.findings.adjusted) == (not is_certain, is_certain)
    whole = opened(data, wanted=["Q1"], include="headers")
    assert (len(values(whole)), whole.notes) == (kept[-1], [])
    rows = opened(data, wanted=["Q1", "source_row"], skip="headers").rows()
    assert [(row.values["source_row"], row.values["Q1"]) for row in rows] == list(zip(kept, "ab", strict=True))


def test_hidden_rows_are_noted_and_can_be_left_out():
    data = workbook([["text"], ["a"], ["b"], ["c"]], lambda sheet: setattr(sheet.row_dimensions[3], "hidden", True))
    assert column(table := opened(data)) == ["a", "b", "c"]
    assert "1 row (hidden in the sheet), first in row 2, line 3" in table.notes[0]
    assert column(opened(data, skip="hidden")) == ["a", "c"]


@pytest.mark.parametrize(
    "record",
    [
        "PMID- 1\nAB  - It starts\n      and ends.\nAU  - Doe\nAU  - Roe\n\nPMID- 2\nAU  - Poe\n",
        "TY  - JOUR\nAB  - It starts\nand ends.\nAU  - Doe\nAU  - Roe\nER  - \nTY  - BOOK\nAU  - Poe\nER  -\n",
        "FN Export\nVR 1.0\nPT J\nAB It starts\n   and ends.\nAU Doe\nAU Roe\nER\n\nPT J\nAU Poe\nER\n\nEF",
        "Title: One\nAB: It starts\n and ends.\nAU: Doe\nAU: Roe\n\nTitle: Two\nAU: Poe\n",
    ],
)
def test_each_tagged_record_is_a_row(record):
    rows = values(opened(record, "in.txt", ["AB"]))
    assert [(row["AB"], row["AU"]) for row in rows] == [("It starts and ends.", "Doe; Roe"), ("", "Poe")]
    assert len(values(opened(record, "in.txt", ["text"]))) == len(list(filter(str.strip, record.splitlines())))


def test_lines_that_only_look_tagged_stay_lines():
    assert column(opened("Ann: Hello\nBob: Hi\n", "in.txt", ["turn"]), "prompt") == ["Ann: Hello", "Bob: Hi"]


@pytest.mark.parametrize("name, value", [("quoting", "some"), ("skip", "all"), ("quoting", "none"), ("skip", "hidden")])
def test_an_option_that_is_invalid_or_cannot_apply_is_refused(name, value):
    with pytest.raises(InvalidInput, match=f"^{name}: "):
        opened('{"text": "a"}\n', "in.jsonl", **{name: value})
