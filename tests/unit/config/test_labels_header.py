"""The header of a labels file."""

import pytest

from wsaios.config.files.labels_file import LabelsFile, read_labels_file

DESCRIBED = {"Billing": "Charges", "Login": "Passwords"}
ROWS = "\nBilling,Charges\nLogin,Passwords"


def read(folder, text, name="book.csv"):
    (folder / name).write_text(text, encoding="utf-8")
    return read_labels_file(name, folder)


@pytest.mark.parametrize("name, separator", [("book.csv", ","), ("book.csv", ";"), ("book.tsv", "\t")])
@pytest.mark.parametrize(
    "header",
    [
        *("code,definition", "Category name,Meaning", "label,examples", "类别,定义", "label_id,label_name"),
        *("id,label", "code,label", "name,label", "id,text", "sentiment,definition", "Type,Definition"),
        *("Term,Definition", "Subcode,Definition", "Emotion,Meaning", "Label,Details", "Code,When to use"),
        "definition,code",
    ],
)
def test_a_codebooks_header_is_skipped_with_a_note(tmp_path, header, name, separator):
    file = read(tmp_path, (header + ROWS).replace(",", separator), name)
    assert file.labels == DESCRIBED
    assert file.note.startswith("skipped the header (")
    assert file.with_header == dict([header.split(",")]) | DESCRIBED


@pytest.mark.parametrize("header", ["id,theme,code,definition", "code,label,criteria,example", "ID,Who,Code,Meaning"])
def test_the_rows_below_a_codebooks_header_keep_all_their_columns(tmp_path, header):
    file = read(tmp_path, header + "\n1,Money,a,b\n2,Money,c,d")
    assert file.labels == {"1": "Money, a, b", "2": "Money, c, d"}


def test_the_note_names_the_columns_that_are_read(tmp_path):
    file = read(tmp_path, "id,label,description\n1,Billing,Charges\n2,Login,Passwords")
    assert file.labels == DESCRIBED
    assert file.note.endswith("the labels are in 'label', and their descriptions in 'description'")


def test_the_documented_header_needs_no_note(tmp_path):
    assert read(tmp_path, "Label,Description" + ROWS) == LabelsFile(DESCRIBED)


@pytest.mark.parametrize(
    "row",
    [
        *("code,A question about source code", "code,Code", "code,example", "code,", "name,", "no,comment"),
        *("label,The sticker is wrong", "DEF,definition", "ID,number"),
    ],
)
def test_a_label_that_is_named_like_a_heading_stays(tmp_path, row):
    file = read(tmp_path, row + ROWS)
    assert file.labels == dict([row.split(",")]) | DESCRIBED
    assert file.with_header is None


@pytest.mark.parametrize("name, separator", [("book.csv", ","), ("book.tsv", "\t")])
@pytest.mark.parametrize("row", ["score,rubric", "Kategorie,Beschreibung", "Refund,Money back", "Stimmung,"])
def test_the_first_label_of_a_table_without_a_known_header_is_named(tmp_path, row, name, separator):
    file = read(tmp_path, (row + ROWS).replace(",", separator), name)
    assert file.note.startswith(f"{row.split(',')[0]!r} is read as a label")


def test_a_plain_list_of_labels_needs_no_note(tmp_path):
    assert read(tmp_path, "Billing\nLogin\nOther").note == ""


@pytest.mark.parametrize("row", ["ID,number", "No,explanation", "Definition,meaning", "code,definition"])
def test_lines_with_colons_have_no_codebooks_header(tmp_path, row):
    file = read(tmp_path, (row + ROWS).replace(",", ": "), "book.txt")
    assert file == LabelsFile(dict([row.split(",")]) | DESCRIBED)


@pytest.mark.parametrize(
    "text, labels, advice",
    [
        ("Categories\ndocs", ["Categories", "docs"], "if its line is a header, remove it"),
        ("Mood,Details" + ROWS, ["Mood", *DESCRIBED], "if its line is a header, remove it"),
        ("code,explanation\nprose,text", ["code", "prose"], "if its line is a header, remove it"),
        ("Our codes\ncode,definition\ndocs,The manual", ["Our codes", "code", "docs"], "remove the lines above it"),
    ],
)
def test_a_label_that_may_be_meant_as_the_header_stays_with_a_note(tmp_path, text, labels, advice):
    file = read(tmp_path, text)
    assert list(file.labels) == labels
    assert file.note.endswith(advice)
