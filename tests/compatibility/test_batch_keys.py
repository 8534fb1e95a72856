"""Batches and requests have the keys that the releases gave them. With another key, a user would pay again."""

import json
import sys

import pytest

from tests.compatibility.batch_keys import RECORDED, SHARED, SINGLE, workplace

RELEASED = json.loads(RECORDED.read_text(encoding="utf-8"))
# A chain of functions now stores its rows, so that a later batch can keep its results. No key depends on that.
for chain in ("handler, then", "handler, then with a queue"):
    RELEASED["batch run"][chain]["definition"]["store_columns"] = True
# A call of `map` now also records what its function uses in other modules. No key depends on that either.
RELEASED["map"]["function"]["revisions"]["the modules used by measure-a61ebafa6e1c"] = (
    "values:a61ebafa6e1cdcf70d5a9d5ffde12208"
)


@pytest.fixture(scope="module", autouse=True)
def _workplace(tmp_path_factory):
    with workplace(tmp_path_factory.mktemp("batch_keys")):
        yield


# CI runs only the slow tests on Python 3.14, which the case of a function needs.
CASES = [
    pytest.param(entry, name, marks=[pytest.mark.slow] if name == "function" else [])
    for entry in SINGLE
    for name in RELEASED[entry]
]


@pytest.mark.every_case
@pytest.mark.parametrize("entry, name", CASES)
def test_a_run_stores_the_released_keys(entry, name, tmp_path):
    if name == "function" and sys.version_info[:2] != (3, 14):
        pytest.skip("a function is named after its bytecode, and the keys were recorded with Python 3.14")
    observe, _ = SINGLE[entry]
    observed = observe(tmp_path / "work.db", name)
    released = RELEASED[entry][name]
    if (entry, name) == ("requests", "then prompt"):
        # Its last stage is a function, whose two results are indexed too, each under a digest of its own batch.
        results = set(observed["reuse"]) - set(released["reuse"])
        assert len(results) == 2
        observed["reuse"] = [digest for digest in observed["reuse"] if digest not in results]
    assert observed == released


@pytest.mark.parametrize("entry", SHARED)
async def test_submissions_store_the_released_digests(entry, tmp_path):
    assert await SHARED[entry](tmp_path / "work.db") == RELEASED[entry]


def test_every_case_is_recorded():
    assert {entry: list(names) for entry, (_, names) in SINGLE.items()} == {
        entry: list(RELEASED[entry]) for entry in SINGLE
    }
