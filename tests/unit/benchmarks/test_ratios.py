"""Figures are reported as medians with ratios to baselines from the same run."""

import pytest

from benchmarks.catalogue.all_measures import HEADLINE, catalogue, select
from benchmarks.comparison.systems import systems
from benchmarks.harness.figures import FDATASYNC, Baseline, Disk, Figure, Measure, Sample, summarize
from benchmarks.harness.machine import Machine
from benchmarks.harness.targets import at_least, at_most, show_ratio
from benchmarks.runner.report import format_ratio, page

MACHINE = Machine("Linux", "a processor", 2, 4.0, "CPython 3", "3.54", "/work", "ext4", 0.5, "c0ffee", changed=False)
BARE = Measure("bare", "", (Figure("per_s", "bare loop", "/s"),), {})
TASKS = Measure(
    "tasks",
    "",
    (Figure("per_s", "tasks", "/s", Baseline("bare loop", "bare")), Figure("cpu_us", "CPU time", "µs", detail=True)),
    {},
)
SAMPLES = {
    "bare": [Sample({"per_s": [rate]}, Disk(0.1, 1.0), 0.0) for rate in (10_000, 40_000, 20_000)],
    "tasks": [Sample({"per_s": [rate], "cpu_us": [50]}, Disk(0.2, 1.0), 0.5) for rate in (5_000, 20_000, 2_000)],
}


def names(measures: list[Measure]) -> set[str]:
    return {measure.name for measure in measures}


def test_a_figure_is_divided_by_its_baseline_round_by_round() -> None:
    bare, tasks, cpu = summarize([BARE, TASKS], SAMPLES)
    assert (tasks.median, tasks.ratio) == (5_000, 0.5)  # the quotient of the medians would be 0.25
    assert (bare.ratio, cpu.ratio) == (None, None)


def test_a_baseline_that_was_not_measured_gives_no_ratio() -> None:
    summaries = summarize([BARE, TASKS], {"tasks": SAMPLES["tasks"]})
    assert [(each.measure, each.median, each.ratio) for each in summaries] == [
        ("tasks", 5_000, None),
        ("tasks", 50, None),
    ]


@pytest.mark.parametrize(
    "samples, ratio",
    [
        ([Sample({"ms": [ms]}, Disk(sync, 9.0)) for ms, sync in ((1.0, 0.25), (2.0, 0.5), (8.0, 0.25))], 4.0),
        ([Sample({"ms": [1.0, 2.0, 8.0]}, Disk(0.25, 9.0))], 8.0),
        ([Sample({"ms": [1.0]})], None),
    ],
)
def test_a_latency_is_divided_by_the_fdatasync_time_of_its_own_run(samples: list[Sample], ratio: float | None) -> None:
    measure = Measure("latency", "", (Figure("ms", "latency", "ms", FDATASYNC),), {})
    assert summarize([measure], {"latency": samples})[0].ratio == ratio


def test_a_baseline_can_be_another_figure_of_the_same_measure() -> None:
    measure = Measure("memory", "", (Figure("many", "memory", "MiB", Baseline("few", key="few")),), {})
    assert summarize([measure], {"memory": [Sample({"many": [60.0], "few": [40.0]})]})[0].ratio == 1.5


@pytest.mark.parametrize("ratio, text", [(0.378, "0.38×"), (8.44, "8.4×"), (18.9, "19×"), (None, "")])
def test_ratios_have_about_two_significant_digits(ratio: float | None, text: str) -> None:
    assert format_ratio(ratio) == text


def test_the_page_has_a_markdown_summary_followed_by_details() -> None:
    summary, details = page(summarize([BARE, TASKS], SAMPLES), MACHINE, 3).split("## Details")
    assert summary.strip().splitlines()[2:] == [
        "a processor, 2 cores, CPython 3, fdatasync p50 0.10–0.20 ms; commit c0ffee; medians of 3 rounds.",
        "",
        "| Case      | Median   | Ratio to baseline |",
        "|-----------|----------|-------------------|",
        "| bare loop | 20,000/s |                   |",
        "| tasks     | 5,000/s  | 0.50× bare loop   |",
    ]
    assert "CPU time" in details
    assert "2,000 … 20,000" in details
    assert details.endswith("background load exceeded 0.25 cores during tasks.\n")


@pytest.mark.parametrize("only", [[], ["headline"]])
def test_every_baseline_is_measured_in_the_same_run_and_has_the_same_unit(only: list[str]) -> None:
    measures = select(catalogue(), only, systems())
    units = {(measure.name, figure.key): figure.unit for measure in measures for figure in measure.figures}
    for measure in measures:
        for figure in measure.figures:
            if figure.baseline == FDATASYNC:
                assert (measure.durable, figure.unit) == (True, "ms"), measure.name
            elif figure.baseline:
                assert units[figure.baseline.measure or measure.name, figure.baseline.key] == figure.unit, measure.name


def test_a_target_applies_to_the_ratio_or_else_to_the_figure() -> None:
    figures = (
        Figure("per_s", "rate", "/s", Baseline("bare loop", "bare"), target=at_least(0.6)),
        Figure("cpu_us", "CPU time", "µs", target=at_most(50)),
        Figure("per_s", "rate", "/s", Baseline("a peer", "unmeasured"), target=at_least(1)),
    )
    text = page(summarize([Measure("tasks", "", figures, {})], SAMPLES), MACHINE, 3)
    assert [line for line in text.splitlines() if "target" in line] == [
        "- tasks, rate: 0.5 × bare loop; the target is at least 0.6: MISSED",
        "- tasks, CPU time: 50 µs; the target is at most 50: met",
    ]


def test_a_script_prints_a_ratio_with_its_verdict(capsys: pytest.CaptureFixture[str]) -> None:
    show_ratio("seconds", 3, 2, at_least(1.5))
    assert capsys.readouterr().out == "seconds, 3.00 ÷ 2.00: 1.50; the target is at least 1.5: met\n"


def test_every_summary_row_has_a_distinct_label() -> None:
    labels = [figure.label for measure in catalogue() for figure in measure.figures if not figure.detail]
    assert len(set(labels)) == len(labels)


def test_a_case_that_the_comparison_measures_is_not_measured_twice() -> None:
    skipped = names(catalogue()) - names(select(catalogue(), [], systems()))
    assert skipped == {"coroutine.wait.uvloop", "postgres.wait", "postgres.single"}


def test_measures_are_selected_by_name_prefix_or_group() -> None:
    every = catalogue()
    assert names(select(every, ["idle", "shards.1"])) == {"idle.uvloop", "idle.asyncio", "shards.1"}
    assert names(select(every, ["headline"])) == set(HEADLINE)
    assert select(every, []) == select(every, ["measures"]) == select(every, ["wsaios"]) == every
    assert select(every, ["peers"]) == []
