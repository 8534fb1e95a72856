"""Rows keep their answers when pandas turns integers into floats."""

import pandas as pd
import pytest

import wsaios
from tests.integration.batches.interfaces.folders import write
from tests.integration.batches.interfaces.ways import CONFIG, RUNNING


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write({"wsaios.toml": CONFIG.replace(f"running = {RUNNING}", "running = 1")})


def rate(rows, **options):
    frame = pd.DataFrame(rows, columns=["stars", "age"])
    return wsaios.map(frame, model="chat", prompt="{stars}/{age}", quiet=True, **options)


def test_columns_that_get_their_gaps_on_different_days_pay_only_for_new_rows(provider):
    rows = [(5, 30), (5, 30), (None, 40), (4, 50), (3, None)]
    for count in (2, 4, 5, 5):
        rated = rate(rows[:count])
    assert list(rated["result"]) == ["5/30", "5/30", "/40", "4/50", "3/"]
    assert len(provider.requests) == 5
    assert rated["stars"].dtype == "float64"


@pytest.mark.parametrize("other", [4.0, 4.5, "four"])
def test_a_column_without_gaps_or_with_fractions_keeps_its_floats(other):
    gap = [] if other == 4 else [(None, 1)]
    assert rate([(5.0, 30), (other, 1), *gap])["result"][0] == "5.0/30"
