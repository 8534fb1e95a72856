"""The measures of requests and of a client's start run real processes, and report the figures that they declare."""

import shutil

import pytest

from benchmarks.catalogue.kafka_measures import kafka_measures
from benchmarks.catalogue.request_measures import client_measures, request_measures, submission_rates
from benchmarks.harness.processes import Job, run_in_subprocess

pytestmark = [pytest.mark.slow, pytest.mark.release]


@pytest.mark.sample(1)
@pytest.mark.parametrize("measure", request_measures(quick=True), ids=lambda measure: measure.name)
def test_every_figure_is_measured(tmp_path, measure):
    job = Job(measure.module, str(tmp_path), measure.size, str(tmp_path / "result.json"), probe_disk=False)
    values = run_in_subprocess(job, timeout_s=580).values
    assert all(values[figure.key][0] > 0 for figure in measure.figures)


def test_every_figure_of_a_kafka_record_is_measured(tmp_path):
    test_every_figure_is_measured(tmp_path, *kafka_measures(quick=True))


@pytest.mark.skipif(shutil.which("wrk") is None, reason="wrk is not installed")
@pytest.mark.parametrize("measure", submission_rates(quick=True), ids=lambda measure: measure.name)
def test_every_figure_of_the_rate_of_submissions_is_measured(tmp_path, measure):
    test_every_figure_is_measured(tmp_path, measure)


@pytest.mark.parametrize("measure", client_measures(quick=True), ids=lambda measure: measure.name)
def test_every_figure_of_a_real_client_is_measured(tmp_path, measure):
    test_every_figure_is_measured(tmp_path, measure)
