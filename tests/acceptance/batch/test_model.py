"""The handler of examples/ask_api.py against a service that refuses half of all calls."""

import pytest

from tests.acceptance.batch.folder import Folder
from tests.acceptance.docs.documents import ROOT
from tests.acceptance.model_service import model_service

ROWS = 12


@pytest.mark.slow
@pytest.mark.parametrize("options", [("--rate", "100/s"), ("--running", "4")])
def test_no_row_is_lost_at_a_rate_limit(folder: Folder, options: tuple[str, ...]) -> None:
    folder.write("ask.py", (ROOT / "examples" / "ask_api.py").read_text(encoding="utf-8"))
    folder.write("in.csv", "prompt\n" + "".join(f"row {row}\n" for row in range(1, ROWS + 1)))
    command = ["batch", "run", "in.csv", "--handler", "ask:ask", "--out", "r.jsonl", "--max-attempts", "1", *options]
    with model_service(refuses=2) as service:
        done = folder.run(*command, **service.environment)
    assert done.status == 0, done.err
    assert service.refused >= ROWS - 1
    assert folder.lines("r.jsonl") == [{"id": row, "result": f"ROW {row}"} for row in range(1, ROWS + 1)]


@pytest.mark.parametrize(
    "options, told",
    [
        (("--rate", "fast"), "--rate: must be AMOUNT/TIME, such as 60/m"),
        (("--running", "0"), "running: must be an integer from 1 to"),
    ],
)
def test_an_invalid_limit_is_refused_before_anything_runs(folder: Folder, options: tuple[str, ...], told: str) -> None:
    folder.texts("in.csv", 2)
    done = folder.batch("in.csv", "work:shout", *options)
    assert done.status == 2
    assert told in done.err
    assert "wsaios.db" not in folder.names()
