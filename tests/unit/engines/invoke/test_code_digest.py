"""A function's digest changes with what it computes, and not with what it has counted or cached."""

import sys

import pytest

from wsaios.engines.invoke.code.code_digest import code_digest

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


@pytest.mark.parametrize(
    "value",
    [
        "numpy.int64({})",
        "numpy.array([[0.5, {}]])",
        "numpy.full(300_000, {})",
        "pandas.Series(dict(name={}))",
        "pandas.Series([0], index=[{}])",
        "pandas.Index([{}])",
        "pandas.DataFrame(dict(tags=[[{}]], other=[object()]))",
        "pandas.DataFrame(dict(column{}=[0]))",
        "polars.Series([{}])",
        "polars.DataFrame(dict(a=[{}]))",
        "pyarrow.array([{}])",
        "pyarrow.table(dict(a=[{}]))",
        "argparse.Namespace(limit={})",
        "types.SimpleNamespace(limit={})",
        "collections.deque([{}])",
        "string.Template('{}')",
        "uuid.UUID(int={})",
        "range({})",
        "re.compile('a', 2 * {})",
        "re.compile('{}').findall",
        "dict(a={}).get",
    ],
)
def test_data_that_the_function_reads_counts_by_its_content(value):
    module = value.partition("(")[0].partition(".")[0]
    start = "" if module in {"range", "dict"} else f"import {module}\n"

    def digest(number):
        return code_digest(handler_of(f"{start}value = {value.format(number)}\nhandler = lambda: value"))

    assert digest(1) == digest(1) != digest(4)


def test_data_that_the_function_writes_to_does_not_count():
    handler = handler_of(
        "import collections, numpy, pandas, types\n"
        "seen, log = numpy.zeros(2), pandas.DataFrame(dict(n=[0]))\n"
        "recent, counts = collections.deque(), types.SimpleNamespace(calls=0)\n"
        "def handler(n):\n"
        "    seen[0] = log.loc[0, 'n'] = n\n"
        "    recent.appendleft(n)\n"
        "    counts.calls += 1\n"
    )
    before = code_digest(handler)
    handler(3)
    assert code_digest(handler) == before


needs_3_15 = pytest.mark.skipif(sys.version_info < (3, 15), reason="new in Python 3.15")


@pytest.mark.parametrize(
    "kind", ["MappingProxyType", "ChainMap", "UserDict", pytest.param("frozendict", marks=needs_3_15)]
)
def test_every_standard_mapping_counts_by_its_content(kind):
    imports = "from collections import ChainMap, UserDict\nfrom types import MappingProxyType\n"
    source = imports + f"RATES = {kind}(dict(vat=7))\ndef handler(): return RATES['vat']"
    assert code_digest(handler_of(source)) != code_digest(handler_of(source.replace("7", "19")))


@needs_3_15
def test_a_lazy_import_counts_as_its_value():
    body = "\ndef handler(): return pi"
    eager = code_digest(handler_of("from math import pi" + body))
    assert code_digest(handler_of("lazy from math import pi" + body)) == eager
