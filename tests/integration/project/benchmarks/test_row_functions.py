"""The benchmark of an agent on each row runs real processes, and prints each of its ratios."""

import re

import pytest

from benchmarks.batches import row_functions

pytestmark = pytest.mark.slow


def test_every_ratio_is_measured(capsys):
    # The comparison with DBOS would install the peers.
    row_functions.main(["--rows", "2", "--large-rows", "4", "--cap-rows", "40", "--peers", "asyncio"])
    printed = capsys.readouterr().out
    assert re.search(r"CPU ÷ that of asyncio: \d", printed)
    assert re.search(r"4 rows ÷ 2: CPU [\d.]+, memory \d", printed)
    assert 0 < int(printed.rpartition("rows finished under a cap worth 40:")[2]) <= 40
