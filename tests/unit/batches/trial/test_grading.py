import pytest

from wsaios.batches.trial.grading import Grader
from wsaios.batches.trial.scores import RowScore, Score
from wsaios.batches.trial.values import as_shown
from wsaios.definitions.fields import schema_of_fields
from wsaios.kernel.batches.batch_definition import label_schema
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.reports.trial_views import Confusion, ItemFigures
from wsaios.kernel.statistics.wilson import wilson_interval

SCHEMA = {"type": "object", "properties": {"Due Date": {}, "total": {}}}


def labels(*names):
    return Grader.of("right", label_schema(dict.fromkeys(names, "")))


@pytest.mark.parametrize(
    "cell, result, correct",
    [
        ("Paris", " paris.\n", True),
        ("Paris", "It is Paris", False),
        ("007", "7", False),
        ("1,300.50", 1300.5, True),
        (42.0, "42", True),
        ("9007199254740993", 9007199254740992, False),
        (400.4999999999999, 400.5, True),
        (0.1 + 0.2, 0.3, True),
        (0.1 + 0.2, 0.1 + 0.2, True),
        (400.499999999, 400.5, False),
        (1234567890123456.0, 1234567890123457, False),
        ("many", 3, False),
        (0, "none", False),
        ("TRUE", True, True),
        ("no", False, True),
        ("maybe", False, False),
        (True, "Yes.", True),
        ('["a", 2]', ["A", 2.0], True),
        ('["a", "b"]', ["b", "a"], False),
        ([], [], True),
        ({"a": None}, {"a": None}, True),
        ("x", {"right": "X", "why": "because"}, True),
        ("x", {"role": "assistant", "content": "x", "logprobs": {}}, True),
        ("null", None, True),
        (" ", "x", None),
        (None, "x", None),
        (float("nan"), "x", None),
    ],
)
def test_an_answer_is_compared_by_its_meaning(cell, result, correct):
    assert Score(Grader.of("right")).add(cell, result) is correct


def test_a_cell_may_spell_a_label_differently():
    assert labels("Spam", "ham").expected(" spam") == "Spam"
    assert labels("1", "2").expected(2.0) == labels("1", "2").expected("2.0") == "2"
    assert labels("True", "False").expected(False) == "False"
    assert Score(labels("1.1", "1.10")).add("1.10", "1.1") is False


def test_with_a_schema_the_field_of_that_name_is_compared():
    assert Score(Grader.of("due_date", SCHEMA)).add("2026-01-02", {"Due Date": "2026-01-02", "total": 1})
    assert Score(Grader.of("total", SCHEMA, decimal_comma=True)).add("1,300", {"total": 1.3})
    with pytest.raises(InvalidInput, match="no field 'sum'"):
        Grader.of("sum", SCHEMA)


def test_failed_rows_are_wrong_and_confusions_are_ranked():
    score = Score(labels("a", "b"))
    assert score.accuracy() is None
    assert score.add("a", None, failed=True) is False
    for cell, result in [("a", "a"), ("B", "a"), ("b", "a"), ("", "a")]:
        score.add(cell, result)
    found = score.accuracy()
    assert (found.rows, found.correct, found.share) == (4, 1, 0.25)
    assert found.confusions == (Confusion("b", "a", 2), Confusion("a", None, 1))


# The examples of Newcombe (1998), "Two-sided confidence intervals for the single proportion".
@pytest.mark.parametrize(
    "correct, rows, interval", [(81, 263, (0.2553, 0.3662)), (0, 20, (0, 0.1611)), (29, 29, (0.8830, 1))]
)
def test_the_interval_is_wilsons(correct, rows, interval):
    assert wilson_interval(correct, rows) == pytest.approx(interval, abs=1e-4)


TAGS = ["price", "taste", "food, drink", "1", "2"]
AS_LABELS = label_schema(dict.fromkeys(TAGS, ""), several=True)
AS_FIELD = {
    "properties": {"tags": {"anyOf": [{"type": "array", "items": {"$ref": "#/$defs/Tag"}}, {"type": "null"}]}},
    "$defs": {"Tag": {"enum": TAGS}},
}


@pytest.mark.parametrize("schema", [AS_LABELS, AS_FIELD], ids=["labels", "schema"])
@pytest.mark.parametrize(
    "cell, answer, correct",
    [
        *(
            (cell, ["taste", "price"], True)
            for cell in ("price; taste", "Taste,price.", "price|taste", "price\ntaste;")
        ),
        *((cell, ["price", "taste"], True) for cell in ("['taste', 'price']", '["taste","price"]', "price and taste")),
        (["taste", "price", "price"], ["price", "taste"], True),
        ("food, drink; price", ["price", "food, drink"], True),
        ("1,2", ["1", "2"], True),
        (2.0, ["2"], True),
        ("none", [], True),
        ("[]", [], True),
        ("price", ["price", "taste"], False),
        ("price; colour", ["price"], False),
        ("", [], None),
    ],
)
def test_several_labels_are_graded_as_a_set_however_the_cell_lists_them(schema, cell, answer, correct):
    assert Score(Grader.of("tags", schema)).add(cell, answer if schema is AS_LABELS else {"tags": answer}) is correct


def test_a_field_with_an_enum_of_numbers_gets_figures_by_label():
    score = Score(Grader.of("stars", {"properties": {"stars": {"enum": [1, 2]}}}))
    assert (score.add("2.0", {"stars": 2}), score.add(1, {"stars": 2})) == (True, False)
    assert [(each.label, each.recall) for each in score.accuracy().labels] == [("1", 0), ("2", 1)]


FIELDS = schema_of_fields(["name", "total number", "paid boolean", "due date", "parties list"])
DECIMAL = {"anyOf": [{"type": "number"}, {"type": "string"}]}
OWN = {
    "properties": {
        "price": DECIMAL,
        "steps": {"type": "array", "items": {"type": "string"}},
        "items": {"type": "array", "items": {"properties": {"price": DECIMAL}}},
        "kind": {"enum": ["a", "b", None]},
        "risk": {"enum": ["none", "high", None]},
        "vendor": {"properties": {"city": {"type": "string"}}},
    }
}


@pytest.mark.parametrize(
    "field, cell, answer, correct",
    [
        ("name", "NONE", None, True),
        ("name", "Null", None, True),
        ("name", "none", "Firm", False),
        ("name", "none", "None", True),
        ("name", "Firm", None, False),
        ("name", "", None, None),
        ("total", "none", 0, False),
        ("total", "$1,300.50", 1300.5, True),
        ("total", "1.300,50 EUR", 1300.5, True),
        ("total", "(120.00)", -120, True),
        ("total", "$ (1,300.50)", -1300.5, True),
        ("total", "(EUR 120)", -120, True),
        ("total", "(120.00)", 120, False),
        ("paid", "none", False, False),
        ("paid", "no", None, False),
        ("due", "23.2.1998", "1998-02-23", True),
        ("due", "February 23rd, 1998", "1998-02-23", True),
        ("due", "2/23/98", "1998-02-23", True),
        ("due", "1998-02-23 00:00:00", "1998-02-23", True),
        ("due", 35849, "1998-02-23", True),
        ("due", "1998-02-24", "1998-02-23", False),
        ("parties", '["B, Inc.", "A"]', ["a", "B, Inc."], True),
        ("parties", "['B', 'A']", ["A", "B"], True),
        ("parties", "B; A", ["A", "B"], True),
        ("parties", "A", ["A"], True),
        ("parties", "A; B", ["A", "A"], False),
        ("parties", "A; B", ["A"], False),
        ("parties", "none", [], True),
        ("parties", "[]", None, True),
        ("parties", "none", ["A"], False),
        ("price", "12.5", "12.50", True),
        ("price", "12.5", "125", False),
        ("price", "on request", "On request", True),
        ("steps", '["b", "a"]', ["a", "b"], False),
        ("steps", "b; a", ["a", "b"], True),
        ("items", '[{"price": "2.5"}]', [{"price": "2.50"}], True),
        ("kind", "None", None, True),
        ("kind", "null", "a", False),
        ("risk", "none", "none", True),
        ("risk", "none", None, False),
        ("risk", "null", None, True),
    ],
)
def test_a_field_is_compared_by_its_type(field, cell, answer, correct):
    is_short = field in FIELDS["properties"]
    grader = Grader.of(field, FIELDS if is_short else OWN, from_fields=is_short)
    assert Score(grader).add(cell, {field: answer}) is correct


def test_a_nested_field_has_a_dotted_name_and_is_null_if_it_is_left_out():
    score = Score(Grader.of("Vendor.City", OWN))
    assert score.add("Oslo", {"vendor": {"city": "oslo"}})
    assert score.add("none", {"vendor": None})
    assert score.add("none", {})


def test_a_decimal_comma_applies_to_the_cell_and_not_to_the_answer():
    assert Score(Grader.of("price", OWN, decimal_comma=True)).add("1,3", {"price": "1.300"})


def test_a_row_is_right_if_all_of_its_graded_fields_are():
    score = RowScore({name: Grader.of(name, FIELDS, from_fields=True) for name in ("name", "parties")})
    assert score.add({"name": "x", "parties": "A; B"}, {"name": "x", "parties": ["A", "C", "D"]}) == (
        False,
        ["parties"],
    )
    assert score.add({"name": "x"}, {"name": "x", "parties": ["A"]}) == (True, [])
    assert score.add({"parties": "A; B"}, None, failed=True) == (False, ["parties"])
    assert score.add({}, {"name": "x"}) == (None, [])
    overall = score.accuracy()
    assert (overall.rows, overall.correct, overall.ungraded) == (3, 1, 1)
    assert [(field.field, field.rows, field.correct) for field in overall.fields] == [("name", 2, 2), ("parties", 2, 0)]
    assert [field.items for field in overall.fields] == [None, ItemFigures(4, 3, 1, 1 / 3, 1 / 4)]


@pytest.mark.parametrize(
    "value, code, right, wrong",
    [
        (0.015, "0.0%", [1.5, 0.015, "1.5%"], [15, -1.5]),
        (-1250, '"$"0.00,"K"', [-1250, -1.25], [1.25]),
        (1.125, '0.000" kg"', [1.125], [1125]),
        (1068, "00000", ["01068", 1068], ["01069"]),
        (5400.0, "duration", ["1:30:00", 5400], [1, 30]),
    ],
)
def test_a_workbooks_cell_is_right_as_it_is_shown_and_as_its_number(value, code, right, wrong):
    grader = Grader("cell", decimal_comma=True)
    cell = grader.expected(as_shown({"cell": value}, {"cell": code})["cell"])

    assert [answer for answer in (*right, *wrong) if grader.is_same(answer, cell)] == right


def test_a_formatted_number_is_still_its_label():
    cell = as_shown({"stars": 4}, {"stars": '0" stars"'})["stars"]

    assert Grader("stars", ("4", "5")).expected(cell) == "4"
