"""The tutorial about goals, with PostgreSQL as its ledger and two workers in place of its service."""

import subprocess
import sys
from contextlib import ExitStack, contextmanager

import pytest

from tests.acceptance.docs.documents import DOCS, blocks
from tests.acceptance.docs.following import difference, follow, reader_environment
from tests.polling import until
from wsaios import Client

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

PROGRAM, *STEPS = blocks(DOCS / "tutorials" / "pursue-a-goal.md")
WORK = [sys.executable, "-m", "wsaios", "work", "--app", "shop:scheduler"]


@contextmanager
def two_workers(folder, environment):
    with ExitStack() as stack:
        for _ in range(2):
            worker = stack.enter_context(subprocess.Popen(WORK, cwd=folder, env=environment))
            stack.callback(worker.terminate)
        with Client(environment["WSAIOS_LEDGER"]) as client:
            until(lambda: len(client.workers().items) == 2)
        yield


def test_the_tutorial_prints_the_same_on_postgres_with_two_workers(postgres, tmp_path):
    ledger = postgres.fresh()
    with Client(ledger) as client:
        client.relations.add_entity("home", "site")  # creates the ledger, so that its workers can be listed
    environment = reader_environment(tmp_path) | {"WSAIOS_LEDGER": ledger}
    files = [block for block in (PROGRAM, *STEPS) if block.file]
    start, restart = (index for index, block in enumerate(STEPS) if "$ wsaios serve" in block.text)
    for name, steps in {"before": STEPS[start + 1 : restart], "after": STEPS[restart + 1 :]}.items():
        folder = tmp_path / name
        folder.mkdir()
        (folder / PROGRAM.file).write_text(PROGRAM.text, encoding="utf-8")
        with two_workers(folder, environment):
            outcomes = list(follow([*files, *steps], folder, environment))
        assert {(outcome.status, difference(outcome)) for outcome in outcomes} == {(0, "")}
