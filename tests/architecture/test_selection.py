"""The samples that CI runs keep what their marks promise."""

from fnmatch import fnmatchcase
from itertools import combinations, product
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.ci_subset import WHOLE_FILES, outside_subset
from tests.selection import outside_sample

VALUES = {"ledger": ("sqlite", "postgres"), "lane": ("loop", "thread", "process"), "size": (0, 1, 10, 1000)}


class Case:
    """What `outside_sample` reads of a collected test."""

    def __init__(self, values, *marks, test):
        self.nodeid = f"{test}[{values}]"
        self.callspec = SimpleNamespace(params=dict(zip(VALUES, values, strict=True)))
        self.marks = {mark.name: mark for mark in marks}

    def get_closest_marker(self, name):
        return self.marks.get(name)

    def iter_markers_with_node(self, name):
        return iter([(self, self.marks[name])] if name in self.marks else [])


def cases_with(*marks, test="test_file.py::test_it"):
    return [Case(values, *marks, test=test) for values in product(*VALUES.values())]


def kept(cases):
    left_out = outside_sample(cases)
    return [case for case in cases if case not in left_out]


def combinations_in(cases, strength):
    return {values for case in cases for values in combinations(case.callspec.params.items(), strength)}


@pytest.mark.parametrize("strength, most_cases", [(1, 4), (2, 14)])
def test_a_covering_sample_has_every_combination_of_so_many_parameters(strength, most_cases):
    cases = cases_with(pytest.mark.covering(strength))
    sample = kept(cases)
    assert combinations_in(sample, strength) == combinations_in(cases, strength)
    assert len(sample) <= most_cases
    assert set(kept(cases[::-1])) == set(sample)


@pytest.mark.parametrize("mark", [pytest.mark.covering(1), pytest.mark.sample(2), pytest.mark.sampled("postgres")])
def test_no_sample_leaves_out_a_regression(mark):
    cases = cases_with(mark)
    regression = outside_sample(cases).pop()
    regression.marks["regression"] = pytest.mark.regression
    assert regression in kept(cases)


def test_a_test_without_marks_is_not_sampled():
    cases = cases_with()
    assert kept(cases) == cases


def file_of_tests(path, count, *marks):
    return [case for number in range(count) for case in cases_with(*marks, test=f"{path}::test_{number}")]


def test_ci_leaves_out_an_ordinary_slow_test_unless_one_of_its_cases_is_critical():
    ordinary = cases_with(pytest.mark.slow, test="test_file.py::test_ordinary")
    with_critical = cases_with(pytest.mark.slow, test="test_file.py::test_with_critical")
    with_critical[0].marks["critical"] = pytest.mark.critical
    assert outside_subset(ordinary + with_critical) == set(ordinary)


@pytest.mark.parametrize(
    "path, marks",
    [
        ("test_file.py", []),
        ("test_file.py", [pytest.mark.slow, pytest.mark.critical]),
        ("tests/acceptance/crash/test_rounds.py", [pytest.mark.slow]),
    ],
)
def test_ci_keeps_every_test_that_is_fast_or_critical(path, marks):
    assert outside_subset(file_of_tests(path, 20, *marks)) == set()


def test_every_pattern_of_whole_files_matches_a_file():
    root = Path(__file__).parents[2]
    paths = [path.relative_to(root).as_posix() for path in root.glob("tests/**/test_*.py")]
    assert [pattern for pattern in WHOLE_FILES if not any(fnmatchcase(path, pattern) for path in paths)] == []
