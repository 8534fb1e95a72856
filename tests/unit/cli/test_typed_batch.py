"""`batch run` passes cells as the annotated types, or refuses the file before anything runs."""

import json
import sys

import pytest

from tests.forking import forked

pytestmark = pytest.mark.slow

HANDLERS = """
import dataclasses, datetime

def typed(n: int, temperature: float, stream: bool, day: datetime.date, code: str, top: int = 5):
    return {"values": [n * 2, temperature, stream, code, top], "day": day + datetime.timedelta(1)}

def then(values: list, day: datetime.date):
    return [*values, day.day]

@dataclasses.dataclass
class Row:
    n: int
    def __post_init__(self):
        if self.n < 0:
            raise ValueError("n is negative")

def rows(rows: list[Row]):
    return [row.n * 2 for row in rows]
"""


def run(folder, text, *options):
    (folder / "jobs.py").write_text(HANDLERS, encoding="utf-8")
    (folder / "in.csv").write_text(text, encoding="utf-8")
    command = [sys.executable, "-m", "wsaios", "batch", "run", "in.csv", "--out", "out.jsonl", *options]
    return forked.run(command, cwd=folder, capture_output=True, text=True, check=False)


def results(folder):
    return [json.loads(line)["result"] for line in (folder / "out.jsonl").read_text(encoding="utf-8").splitlines()]


def test_cells_and_previous_results_have_the_annotated_types(tmp_path):
    text = "n;temperature;stream;day;code;top\n12;0,7;FALSE;2030/1/31;007;\n"
    done = run(tmp_path, text, "--handler", "jobs:typed", "--then", "jobs:then")
    assert done.returncode == 0, done.stderr
    assert results(tmp_path) == [[24, 0.7, False, "007", 5, 1]]


def test_the_rows_of_a_batched_handler_have_its_row_type(tmp_path):
    done = run(tmp_path, "N,note\n12,a\n", "--handler", "jobs:rows", "--batch-size", "4")
    assert done.returncode == 0, done.stderr
    assert results(tmp_path) == [24]


@pytest.mark.parametrize(
    "cell, message", [("x", "row 2, line 3, column 'count': 'x' is not an integer"), ("-1", "n is negative")]
)
def test_a_cell_that_does_not_fit_is_refused_before_anything_runs(tmp_path, cell, message):
    done = run(tmp_path, f"count\n1\n{cell}\n", "--handler", "jobs:rows", "--batch-size", "4", "--map", "n=count")
    assert done.returncode == 2
    assert message in done.stderr
    assert not [*tmp_path.glob("out.*"), *tmp_path.glob("wsaios.db*")]
