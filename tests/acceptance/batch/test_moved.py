"""A module that changes the working folder when it is imported moves nothing that a command was given."""

import signal

import pytest

from tests.acceptance.batch.folder import TIMEOUT_S, Folder, traced
from wsaios import Client

MOVES = "import os\nos.chdir('data')\n\ndef where(text=''):\n    return os.getcwd()\n"
FLOW = """
name: moved
steps: [{id: one, handler: "moves:where", lane: process, max_attempts: 1}]
output: {where: "${steps.one.result}"}
"""


@pytest.fixture
def data(folder: Folder) -> str:
    folder.write("moves.py", MOVES)
    (folder.path / "data").mkdir()
    return str(folder.path / "data")


def strays(folder: Folder) -> list[str]:
    return [path.name for path in (folder.path / "data").iterdir()]


@pytest.mark.parametrize("lane, ledger", [("thread", "mine.db"), ("process", None)])
def test_a_batch_keeps_its_files_and_its_handler_runs_where_it_went(
    folder: Folder, data: str, lane: str, ledger: str | None
) -> None:
    folder.texts("in.csv", 1)
    named = ("--ledger", ledger) if ledger else ()
    done = folder.batch("in.csv", "moves:where", "--lane", lane, "--max-attempts", "1", *named)
    assert (done.status, strays(folder)) == (0, []), done.out + done.err
    assert [line["result"] for line in folder.lines("r.jsonl")] == folder.ended(ledger or "wsaios.db") == [data]


def test_a_workflow_keeps_its_ledger_and_its_handler_runs_where_it_went(folder: Folder, data: str) -> None:
    folder.write("flow.yaml", FLOW)
    done = folder.run("workflow", "run", "flow.yaml", "--json")
    assert (done.status, strays(folder)) == (0, []), done.out + done.err
    assert done.json["result"] == {"where": data}


def test_the_folder_that_a_module_went_to_does_not_hide_it_from_workers(folder: Folder, data: str) -> None:
    folder.write("data/moves.py", "")
    folder.write("flow.yaml", FLOW)
    done = folder.run("workflow", "run", "flow.yaml", "--json")
    assert (done.status, done.json.get("result")) == (0, {"where": data}), done.out + done.err


def test_work_keeps_its_ledger_and_the_folder_that_it_watches(folder: Folder, data: str) -> None:
    (folder.path / "flows").mkdir()
    folder.write("flows/flow.yaml", FLOW)
    with traced(folder, ["work", "--handler", "moves:where", "--lane", "process", "--watch", "flows"]) as working:
        working.wait_for_note("working on")
        with Client(str(folder.path / "wsaios.db")) as client:
            assert client.submit("moves:where", max_attempts=1).result(timeout_s=TIMEOUT_S) == data
            assert client.published("moved").versions
        working.send(signal.SIGTERM)
        working.end()
    assert strays(folder) == []
