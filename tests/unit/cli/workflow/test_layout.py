"""The output of a run as a table."""

import pytest

from wsaios.cli.workflow.files.layout import in_order, table_of


@pytest.mark.parametrize(
    "output, columns, cells, others",
    [
        (["a", None], ["result"], [["a"], [None]], {}),
        ([], ["result"], [], {}),
        ([{"a": 1}, None, {"b": [2]}], ["a", "b"], [[1, None], [None, None], [None, [2]]], {}),
        ([{"result": 1}, "text"], ["result", "result_result"], [[None, 1], ["text", None]], {}),
        ({"rows": [{"id": 1}], "team": ["x"], "report": "r"}, ["id", "team"], [[1, "x"]], {"report": "r"}),
        ({"old": [{"id": 1}], "new": [{"id": 2}]}, ["id", "new_id"], [[1, 2]], {}),
        ({"rows": [{"team": "x"}], "team": ["y"]}, ["rows_team", "team"], [["x", "y"]], {}),
        ({"a": [1], "b": [2], "top": [3, 4]}, ["a", "b"], [[1, 2]], {"top": [3, 4]}),
        ({"a": [], "b": [], "top": [3]}, ["top"], [[3]], {"a": [], "b": []}),
        ({"total": 3, "by": {"a": 1}}, ["total", "by"], [[3, {"a": 1}]], {}),
        ("text", ["result"], [["text"]], {}),
    ],
)
def test_every_value_is_in_a_column_or_among_the_others(output, columns, cells, others):
    table = table_of(output)
    assert (table.columns, table.others) == (columns, others)
    assert table.rows == [dict(zip(columns, row, strict=True)) for row in cells]


def test_the_lists_that_are_as_long_as_an_input_are_the_table():
    table = table_of({"team": ["x", "y"], "words": [1, 2, 3], "counts": [4, 5, 6]}, input_lengths={2})
    assert (table.columns, list(table.others)) == (["team"], ["words", "counts"])


def test_values_follow_the_definition_or_else_the_input_comes_first():
    rows = [{"id": 1}]
    output = {"label": ["x"], "report": "r", "tickets": rows}
    assert list(in_order(output, ["report", "tickets", "label"], [rows])) == ["report", "tickets", "label"]
    assert list(in_order(output, [], [rows])) == ["tickets", "label", "report"]
