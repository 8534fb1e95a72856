"""A function's digest changes with what it computes, and not with what it has counted or cached."""

import pytest

from wsaios.engines.invoke.code_digest import code_digest

CELL = """
import functools
LIMIT, LABELS, CACHE, SEEN, calls = 5, {"a": "low"}, {}, [], 0

def helper(n):
    return n + 1

class Scale:
    def __init__(self, factor):
        self.factor, self.used = factor, 0

    def __call__(self, n):
        self.used += 1
        return n * self.factor

scale = Scale(2)

def plain(n, offset=7, *, label):
    global calls
    calls += 1
    SEEN.append(n)
    CACHE[n] = [helper(scale(each)) + offset for each in range(n) if each < LIMIT]
    return LABELS.get(label), CACHE[n]

handler = functools.partial(plain, label="a")
"""


def handler_of(source):
    names = {"__name__": "__main__"}
    exec(source, names)  # noqa: S102  # as a notebook runs a cell
    return names["handler"]


def test_running_the_cell_or_the_function_again_changes_nothing():
    handler = handler_of(CELL)
    before = code_digest(handler)
    handler(3)
    assert code_digest(handler) == before == code_digest(handler_of("# a comment\n\n" + CELL))


@pytest.mark.parametrize(
    "old, new",
    [
        ("= 5,", "= 6,"),
        ('"low"', '"high"'),
        ("n + 1", "n + 2"),
        ("Scale(2)", "Scale(3)"),
        ("n * self", "n + self"),
        ("offset=7", "offset=8"),
        ('label="a"', 'label="b"'),
        ("each < LIMIT", "each > LIMIT"),
    ],
)
def test_an_edit_changes_the_digest(old, new):
    assert code_digest(handler_of(CELL.replace(old, new))) != code_digest(handler_of(CELL))
