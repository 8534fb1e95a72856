"""The measures of the database run real processes, and report the figures that they declare."""

import subprocess

import pytest

from benchmarks.catalogue.database_measures import LAST_RELEASE, database_measures
from benchmarks.harness.processes import BenchmarkFailed, Job, run_in_subprocess
from benchmarks.harness.sources import launcher_of
from tests.compatibility.releases import PREVIOUS

# The comparison with DBOS would install the peers.
MEASURES = [measure for measure in database_measures(".", quick=True) if measure.name != "database.dbos"]


@pytest.mark.slow
@pytest.mark.release
@pytest.mark.sample(1)
@pytest.mark.usefixtures("postgres")
@pytest.mark.parametrize("measure", MEASURES, ids=lambda measure: measure.name)
def test_every_figure_is_measured(tmp_path, measure):
    job = Job(measure.module, str(tmp_path), measure.size, str(tmp_path / "result.json"), probe_disk=False)
    values = run_in_subprocess(job, timeout_s=580).values
    assert {key for key, runs in values.items() if any(runs)} == {figure.key for figure in measure.figures}


@pytest.mark.slow
@pytest.mark.release
def test_the_launcher_of_an_earlier_commit_runs_its_source(tmp_path):
    try:
        launcher = launcher_of(LAST_RELEASE, tmp_path)
    except BenchmarkFailed as error:
        pytest.skip(str(error))
    assert PREVIOUS in subprocess.check_output([*launcher, "wsaios", "--version"], text=True)


def test_an_unknown_commit_is_refused_with_the_option_to_use(tmp_path):
    with pytest.raises(BenchmarkFailed, match=r"no commit 0000000 .* EARLIER="):
        launcher_of("0000000", tmp_path)
