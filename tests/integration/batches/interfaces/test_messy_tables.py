"""Tables as people save them: each gives the right rows by default, or is refused before any call."""

import json
from pathlib import Path

import openpyxl
import pytest

import wsaios
from tests.integration.batches.interfaces.folders import read, write
from tests.integration.batches.interfaces.ways import CONFIG
from wsaios.kernel.errors import InputError

ASK = ("--model", "chat", "--prompt", "{text}")


def amount(amount: float) -> float:
    return amount


def count(amount: int) -> int:
    return amount


def names(**row):
    return sorted(row)


def save(name, sheets, *, hidden=(), number_format="General"):
    book = openpyxl.Workbook()
    book.remove(book.active)
    for title, rows in sheets.items():
        sheet = book.create_sheet(title)
        for line, row in enumerate(rows, 1):
            sheet.append(row)
            sheet.cell(line, 2).number_format = number_format
            sheet.row_dimensions[line].hidden = line in hidden
    book.save(name)


def results(source, **options):
    return [row["result"] for row in wsaios.map(source, quiet=True, **options)]


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write({"wsaios.toml": CONFIG})


@pytest.fixture
def run(command):
    return lambda source, *words, status=0: command("batch", "run", source, *ASK, *words, status=status)


def test_hidden_rows_are_refused_until_an_option_decides(run, command, provider):
    save("in.xlsx", {"Data": [["n", "text"], [1, "shown"], [2, "private"]]}, hidden=[3])
    printed = run("in.xlsx", "--out", "out.csv", status=2)
    assert "hidden 1 row, first in line 3 of 'Data'" in printed
    assert "add --skip hidden; to use them too, add --include hidden" in printed
    assert "--include hidden" in command("compare", "in.xlsx", *ASK, "--prompt", "Not {text}", status=2)
    with pytest.raises(InputError, match='include="hidden"'):
        wsaios.map(["in.xlsx", Path("in.xlsx")], model="chat", prompt="{text}")
    assert provider.prompts == []
    assert "read as data" not in run("in.xlsx", "--include", "hidden", "--out", "out.csv")
    assert read("out.csv", "id", "result") == [("1", "SHOWN"), ("2", "PRIVATE")]


def test_a_hidden_title_or_header_row_is_no_reason_to_refuse():
    save("in.xlsx", {"Data": [["Title"], ["n", "text"], [1, "a"], ["n", "text"], [2, "b"]]}, hidden=[1, 4])
    assert results("in.xlsx", model="chat", prompt="{text}") == ["A", "B"]


def test_sheets_with_the_same_columns_are_refused_or_read_as_one_table(run, provider):
    sheets = {"Notes": [["About"], ["this"]], "Jan": [["n", "text"], [1, "a"]], "Feb": [["text", "more"], ["b", 2]]}
    save("in.xlsx", sheets | {"Mar": [["text"]]})
    printed = run("in.xlsx", "--out", "out.csv", status=2)
    assert "the sheets 'Jan', 'Feb' all have the needed columns" in printed
    assert ("read the sheet" in printed, provider.prompts) == (False, [])
    assert "no column 'other'" in run("in.xlsx", "--prompt", "{other}", "--dry-run", status=2)
    run("in.xlsx", "--sheet", "*", "--out", "out.csv")
    assert read("out.csv", "id", "result", "source_sheet") == [("1", "A", "Jan"), ("2", "B", "Feb")]
    run("in.xlsx", "--sheet", "*", "--keep-columns", "--out", "out.xlsx")
    assert list(openpyxl.load_workbook("out.xlsx").active.values) == [
        ("id", "result", "source_sheet", "n", "text", "more"),
        (1, "A", "Jan", 1, "a", None),
        (2, "B", "Feb", None, "b", 2),
    ]


def test_an_upload_is_refused_where_its_preview_is_not(server, provider):
    rows = [["n", "text"], [1, "shown"], [2, "private"]]
    save("in.xlsx", {"Jan": rows, "Feb": rows}, hidden=[3])

    def post(path, **form):
        form |= {"prompt": "{text}"} | ({} if "preview" in path else {"handler": "model/chat"})
        return server.http.post(path, files={"file": ("in.xlsx", Path("in.xlsx").read_bytes())}, data=form)

    assert post("/batches/preview/upload").json()["sheets"] == ["Jan", "Feb"]
    assert "add sheet=*" in post("/batches/upload").text
    assert "add include=hidden" in post("/batches/upload", sheet="*").text
    assert provider.prompts == []
    assert post("/batches/upload", sheet="*", skip="hidden").json()["rows"] == 2


def test_each_prompt_gets_a_number_with_its_format_and_the_results_keep_both(run, provider):
    save("in.xlsx", {"Data": [["n", "text"], [1, 0.075]]}, number_format="0.0%")
    run("in.xlsx", "--then", "model/chat", "--then-prompt", "again {text}", "--keep-columns", "--out", "out.xlsx")
    assert provider.prompts == ["7.5%", "again 7.5%"]
    cell = openpyxl.load_workbook("out.xlsx").active["D2"]
    assert (cell.value, cell.number_format) == (0.075, "0.0%")
    assert results("in.xlsx", handler=amount, mapping={"amount": "text"}) == [0.075]


def test_a_long_escaped_text_is_split_without_its_apostrophe(run, provider):
    write({"in.csv": "\ufefftext\n'-" + "word " * 30 + "\n"})
    run("in.csv", "--split", "100", "--out", "out.csv")
    assert sorted("".join(provider.prompts)) == sorted("-" + "word " * 30)


def test_an_apostrophe_in_a_file_without_a_byte_order_mark_is_the_users_own():
    write({"in.csv": "text\n'=a\n"})
    assert results("in.csv", model="chat", prompt="{text}") == ["'=A"]


def test_header_rows_are_left_out_and_change_neither_ids_nor_columns(run):
    write({"in.csv": "n,text\n1,a\nn,text\n2,\n3,b\n"})
    run("in.csv", "--keep-columns", "--out", "out.jsonl")
    assert list(map(json.loads, Path("out.jsonl").read_text().splitlines())) == [
        {"id": 1, "result": "A", "n": "1", "text": "a"},
        {"id": 3, "result": None, "n": "2", "text": ""},
        {"id": 4, "result": "B", "n": "3", "text": "b"},
    ]
    assert results("in.csv", handler=names) == [["n", "text"]] * 3
    assert len(results("in.csv", handler=names, include="headers")) == 4


@pytest.mark.parametrize(
    "first, is_kept", [((0, 1, 2), False), ((1, 2, 3), False), ((2, 3, 4), True), ((0, 1, 3), True)]
)
def test_an_unnamed_first_column_is_kept_unless_it_counts_the_rows(run, first, is_kept):
    write({"in.csv": ",text\n" + "".join(f"{number},a\n" for number in first)})
    run("in.csv", "--keep-columns", "--out", "out.jsonl")
    kept = [json.loads(line).get("column 1") for line in Path("out.jsonl").read_text().splitlines()]
    assert kept == [str(number) if is_kept else None for number in first]
    assert results("in.csv", handler=names) == [["text"]] * 3


@pytest.mark.parametrize("delimiter", ";\t")
def test_a_number_with_two_readings_is_refused_unless_a_cell_or_the_type_decides(delimiter):
    start = f"n{delimiter}amount\n" + f"x{delimiter}1.250\n" * 300
    write({"open.csv": start, "late.csv": f"{start}y{delimiter}7,5\n"})
    with pytest.raises(InputError, match=r'for 1\.25, add decimal="\."; for 1250\.0, add decimal=","'):
        wsaios.map("open.csv", handler=amount)
    assert results("open.csv", handler=amount, limit=1, decimal=".") == [1.25]
    assert results("open.csv", handler=count, limit=1) == [1250]
    assert results("late.csv", handler=amount, limit=1) == [1250]


def test_a_number_that_a_workbook_has_as_text_needs_a_decimal_mark_too():
    rows = [["n", "amount"], [1, "12.000"], [2, 0.5]]
    save("open.xlsx", {"Data": rows})
    save("shown.xlsx", {"Data": [*rows, [3, "7,5"]]})
    with pytest.raises(InputError, match="can be read in two ways"):
        wsaios.map("open.xlsx", handler=amount)
    assert results("shown.xlsx", handler=amount) == [12000, 0.5, 7.5]


def test_hidden_examples_are_not_sent(run, provider):
    write({"in.csv": "text\na\n"})
    save("known.xlsx", {"Data": [["text", "label"], ["b", "x"], ["c", "y"], ["private", "y"]]}, hidden=[4])
    assert "change the file of examples" in run("in.csv", "--examples", "known.xlsx", "--out", "out.csv", status=2)
    assert provider.prompts == []


def test_the_values_of_a_repeated_skip_all_count(run, provider):
    save("in.xlsx", {"Data": [["n", "text"], [1, "a"], [2, "private"], [3, None]]}, hidden=[3])
    words = ("--prompt", "{n}{text}", "--out", "out.csv", "--skip", "blank:text", "--skip", "hidden")
    run("in.xlsx", *words, "--skip", "blank")
    assert provider.prompts == ["1a"]
    assert "only one column can say" in run("in.xlsx", *words, "--skip", "blank:n", status=2)


def test_each_of_several_files_has_its_own_decimal_mark():
    write({"in/1.csv": "n;amount\nx;1.250\ny;7,5\n", "in/2.csv": "n,amount\nx,1.250\n"})
    assert results("in", handler=amount) == [1250, 7.5, 1.25]


ROWS = [["n", "text"], *([number, number / 100] for number in range(1, 9))]
CAPPED = ("--prompt", "on {text}", "--running", "1", "--out", "out.csv", "--token-budget")


def test_an_unfinished_batch_with_included_rows_does_not_outlast_the_option(run):
    save("in.xlsx", {"Jan": ROWS, "Feb": ROWS}, hidden=[3])
    run("in.xlsx", "--sheet", "Jan", "--include", "hidden", *CAPPED, "1", status=75)
    assert "--include hidden" in run("in.xlsx", "--sheet", "Jan", *CAPPED, "100000", status=2)
