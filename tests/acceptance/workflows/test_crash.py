"""A scheduler that is killed in the middle of a run: the next one goes on there, and does nothing again that ended."""

import os
import random
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.acceptance.workflows.program import ITEMS, flow
from tests.forking import forked
from tests.polling import until
from wsaios.bootstrap.ledgers import ledger_of
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.errors import LedgerUnavailable
from wsaios.kernel.ports.ledger import RunsBefore, StepsOf
from wsaios.kernel.workflows.run import WHOLE

pytestmark = pytest.mark.slow

WHOLE_RUN = [sum(range(ITEMS)) + ITEMS + 7, "gone"]
PLACES = (
    "ledger.runs@1",
    "ledger.steps@5",
    "ledger.before_commit@4",
    "driver.before_dispatch@3",
    "driver.on_report@7",
)


class Site:
    """A ledger and a journal, and processes that die on them."""

    def __init__(self, url: str, folder: Path) -> None:
        self.url = url
        self.journal = folder / "journal"
        self.plan = flow().check()

    @contextmanager
    def started(self, failpoint: str = "", *more: str) -> Iterator["subprocess.Popen[str]"]:
        """Run the program during the block, and kill it at the end."""
        with forked.Popen(
            [sys.executable, "-m", "tests.acceptance.workflows.program", self.url, str(self.journal), *more],
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "WSAIOS_FAILPOINT": failpoint},
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def kill_after(self, calls: int) -> None:
        """Run the program until the journal has so many calls."""
        with self.started() as process:
            # `until` pauses for as long as many calls take.
            while len(self.calls()) < calls and process.poll() is None:
                time.sleep(0.002)

    def calls(self) -> list[str]:
        return self.journal.read_text(encoding="utf-8").splitlines() if self.journal.exists() else []

    def ended(self) -> set[str]:
        """The calls whose end is in the ledger."""
        try:
            reads = ledger_of(self.url, Settings()).reads()
        except LedgerUnavailable:
            return set()
        found = set()
        for run in reads.asked(RunsBefore(1 << 62, (), 9)).runs:
            for row in reads.asked(StepsOf(run.id, -1, -1, 9_999)).steps:
                if row.ended:
                    name = self.plan.steps[row.number].id
                    found.add(name if row.item == WHOLE else f"{name} {row.item}")
        reads.close()  # type: ignore[attr-defined]  # every reader has it
        return found

    def finish(self) -> str:
        """Let it run to its end; what it gave back."""
        with self.started() as process:
            told, _ = process.communicate(timeout=60)
        assert process.returncode == 0
        return told.splitlines()[-1]


@pytest.fixture
def site(request: pytest.FixtureRequest, tmp_path: Path, kind: str) -> Site:
    postgres = kind == "postgres"
    url = request.getfixturevalue("postgres").fresh() if postgres else f"sqlite:///{tmp_path}/work.db"
    return Site(url, tmp_path)


def check(site: Site, deaths: int) -> None:
    """Everything ran, and again only what was in flight at a death."""
    counted = Counter(site.calls())
    chain = [f"chain{number}" for number in range(6)]
    assert set(counted) == {"first", "sum", *chain, *(f"each {item}" for item in range(ITEMS))}
    assert sum(counted.values()) - len(counted) <= deaths * 8


@pytest.mark.parametrize("kind, seed", [("sqlite", 1), ("sqlite", 2), ("postgres", 1)])
@pytest.mark.sample(1)
def test_killed_at_random_moments_it_continues_in_the_middle(site: Site, seed: int) -> None:
    rng = random.Random(seed)
    deaths = 0
    for _ in range(3):
        over, before = site.ended(), len(site.calls())
        site.kill_after(before + rng.randrange(1, 16))
        deaths += 1
        assert over.isdisjoint(site.calls()[before:])
    over, before = site.ended(), len(site.calls())
    assert site.finish() == str(WHOLE_RUN)
    assert over.isdisjoint(site.calls()[before:])
    check(site, deaths)


@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
def test_an_event_that_was_kept_for_a_run_is_taken_after_a_crash(site: Site) -> None:
    with site.started("", "hold") as process:
        until(lambda: Path(f"{site.journal}.sent").exists() or process.poll() is not None)
    assert site.finish() == str(WHOLE_RUN)


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.sample(3)
def test_killed_between_two_writes_it_continues_in_the_middle(tmp_path: Path, place: str) -> None:
    site = Site(f"sqlite:///{tmp_path}/work.db", tmp_path)
    with site.started(place) as process:
        process.communicate(timeout=60)
    assert process.returncode != 0
    over, before = site.ended(), len(site.calls())
    assert site.finish() == str(WHOLE_RUN)
    assert over.isdisjoint(site.calls()[before:])
    check(site, 1)
