"""Killed at any moment and run again: nothing runs twice, and the files are those of an undisturbed run."""

import random
from pathlib import Path

import pytest

from tests.acceptance.batch.crash_places import PLACES
from tests.acceptance.batch.folder import Folder, batch_arguments, traced
from tests.posix_only import KILLED

pytestmark = pytest.mark.slow

ROWS = 1500


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory: pytest.TempPathFactory) -> tuple[bytes, bytes]:
    folder = Folder(tmp_path_factory.mktemp("undisturbed") / "work")
    folder.texts("in.csv", ROWS)
    assert folder.run(*arguments()).status == 1
    return folder.read("r.jsonl"), folder.read("r.errors.jsonl")


def arguments() -> list[str]:
    return batch_arguments("in.csv", "work:picky", "--id", "name", "--max-attempts", "1")


@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.sample(1)
def test_a_batch_killed_at_random_moments_resumes(folder: Folder, undisturbed: tuple[bytes, bytes], seed: int) -> None:
    rng = random.Random(seed)
    folder.texts("in.csv", ROWS)
    calls = 0
    for _ in range(4):
        over = finished(folder)
        with traced(folder, arguments()) as run:
            alive = run.wait_for(rng.randrange(1, ROWS // 3))
            run.process.kill()
            run.end()
        assert over.isdisjoint(run.calls)
        calls += len(run.calls)
        if alive:
            assert "r.jsonl" not in folder.names() or folder.read("r.jsonl") == undisturbed[0]
    over = finished(folder)
    with traced(folder, arguments()) as run:
        done = run.end()
    assert done.status == 1
    assert over.isdisjoint(run.calls)
    assert calls + len(run.calls) >= ROWS
    assert (folder.read("r.jsonl"), folder.read("r.errors.jsonl")) == undisturbed
    assert not leftovers(folder)


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.sample(7)
def test_a_batch_killed_between_two_writes_resumes(
    folder: Folder, undisturbed: tuple[bytes, bytes], place: str
) -> None:
    folder.texts("in.csv", ROWS)
    assert folder.run(*arguments(), WSAIOS_FAILPOINT=place).status == KILLED
    over = finished(folder)
    with traced(folder, [*arguments(), "--resume"]) as run:
        done = run.end()
    assert done.status == 1
    assert over.isdisjoint(run.calls)
    assert (folder.read("r.jsonl"), folder.read("r.errors.jsonl")) == undisturbed
    assert not leftovers(folder)


def finished(folder: Folder) -> set[str]:
    """The texts of the rows whose result is committed; a row that fails is not among them."""
    return set(folder.ended()) if (folder.path / "wsaios.db").exists() else set()


def leftovers(folder: Folder) -> list[Path]:
    return [path for path in folder.path.iterdir() if path.name.endswith((".tmp", "-wal", "-shm"))]
