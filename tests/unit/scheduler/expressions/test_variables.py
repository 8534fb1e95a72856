"""Passing the fields that macros read as variables changes no value, error or cost."""

import random

import pytest

from wsaios.kernel.errors import ExpressionFailed, InvalidExpression
from wsaios.scheduler.expressions import Cel, cel
from wsaios.scheduler.expressions.scan import scan
from wsaios.scheduler.expressions.variables import with_variables

FIELDS = ["input.table", "input.table.a", "input . rows", 'steps["a-b"].result', "input['table'].b.c", "input.none"]
TERMS = [
    *("{}", "{}[x]", "x in {}", "size({}) > 1", "{}.size() == x", "has({})", "has(({}.a))", "has({}[x].c)"),
    *("{} == x", "string({})", "[{}][0]", "{}.exists(y, y == x)", "[x].all(input, {} != null)", "'_0_0' != {}"),
]
VALUES = [None, True, 0, 1, 2.5, 2**63, "a", "b", [], [0, "a"], {"a": 1}, {"b": {"c": True}}]


def random_source(rng):
    terms = [rng.choice(TERMS).format(rng.choice(FIELDS)) for _ in range(2)]
    body = rng.choice(["{}", "{}", "{} && {}", "{} || {}", "x == 'a' ? {} : {}"]).format(*terms)
    return f"input.rows.{rng.choice(['map', 'map', 'all', 'exists', 'exists_one', 'filter'])}(x, {body})"


def random_context(rng):
    given = {"rows": rng.choices(["a", "b", 0, 1], k=rng.choice([1, 2, 40])), "table": rng.choice(VALUES[-5:])}
    return {"input": given, "steps": {"a-b": {"result": rng.choice(VALUES)}}}


def outcome(source, context):
    language = Cel(20_000, 2_000_000)
    try:
        return "value", repr(language.compile(source).evaluate(context)), language.spent
    except (ExpressionFailed, InvalidExpression) as error:
        return "error", str(error), language.spent


def test_random_expressions_have_equal_values_errors_and_costs(monkeypatch):
    rng = random.Random(1)
    examples = [(random_source(rng), random_context(rng)) for _ in range(600)]
    outcomes = [outcome(*example) for example in examples]
    monkeypatch.setattr(cel, "with_variables", lambda source, _: (source, {}))
    for example, with_rewriting in zip(examples, outcomes, strict=True):
        assert with_rewriting == outcome(*example), example
    assert 100 < sum(kind == "value" for kind, _, _ in outcomes) < 500


@pytest.mark.parametrize(
    "body, rewritten, path",
    [
        ("x in input.table && input.table[x].ok", "x in _0_0  && _0_0 [x].ok", ("input", "table")),
        ('steps["a-b"].result[x]', "_0_0 [x]", ("steps", "a-b", "result")),
        ("has(input.table.a) && has(input.table[x].a)", "has(_0_0 .a) && has(_0_0 [x].a)", ("input", "table")),
    ],
)
def test_a_table_in_a_macro_becomes_a_variable(body, rewritten, path):
    source = f"input.rows.all(x, {body})"
    assert with_variables(source, scan(source)) == (f"input.rows.all(x, {rewritten})", {path: "_0_0"})
