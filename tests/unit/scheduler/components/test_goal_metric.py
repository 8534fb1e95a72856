"""A goal's metric divides without dropping the remainder."""

import random

import pytest

from wsaios import StateStore
from wsaios.kernel.goals.goal import GoalOptions
from wsaios.scheduler.core.goals.metric import Metric
from wsaios.scheduler.expressions.cel import Cel

RESULT = {"right": 3, "total": 4, "marks": [1, 0], "zero": 0, "a/b": 7}


def value_of(metric):
    state = StateStore()
    state.set("right", 3)
    state.set("total", 4)
    return Metric(GoalOptions(metric=metric), state, Cel()).read({"result": RESULT})[0]


@pytest.mark.parametrize(
    "metric, score",
    [
        ("result.right / result.total", 0.75),
        ("state.right / state.total", 0.75),
        ("double(result.right / 2)", 1.5),
        ("double(result.right) / double(result.total)", 0.75),
        ("1 - result.right / result.total", 0.25),
        ("result.marks.filter(mark, mark > 0).size() / size(result.marks) + 1", 1.5),
        ("size(result.marks.filter(mark, mark > 0)) / result.marks.size()", 0.5),
        ("result.marks[0] / 2 + [1][0]", 1.5),
        ("int(result.right / 2)", 1),
        ("int(result.right / 2) + result.right / 2", 2.5),
        ("result['a/b'] / 2", 3.5),
        ("[1, 3][1] / 2 + 1", 2.5),
        ("[3, 0][0] / 2 + size([1]) + 1", 3.5),
        ("result.right % 2 + result.right / result.total", 1.75),
        ("result.right / result.total - -7 % 4 % size([1, 2])", 1.75),
        ("result.right / 2 % 1", 0.5),
        ("result.right % result.zero / 2", None),
        ("0.25 in [result.right % 2 / result.total] ? 1 : 0", 1),
        ("result.right % 2 / 4 in [0.25] ? 1 : 0", 1),
        ("result.right % 2 / result.total", 0.25),
        ("result.marks[result.zero] * -3 / -result.total / 3", 0.25),
        ("int(result.right / 2) + result.right % 2", 2),
        ("result.right / result.zero", None),
        ("result.zero / result.zero", None),
    ],
)
def test_division_keeps_the_remainder(metric, score):
    assert value_of(metric) == score


def test_arithmetic_equals_pythons():
    dice = random.Random(1)

    def term(depth):
        if not depth:
            return dice.choice(["2", "7", "0.5", "result.right", "-result.total"])
        text = f"{term(depth - 1)} {dice.choice('+-*/')} {term(0)}"
        return dice.choice([text, f"({text})"])

    for _ in range(100):
        metric = f"{term(3)} / 8"
        expected = eval(metric.replace("result.right", "3").replace("result.total", "4"))  # noqa: S307
        assert value_of(metric) == pytest.approx(expected), metric
