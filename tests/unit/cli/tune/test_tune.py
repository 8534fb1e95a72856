import asyncio
import json
import shlex

import pytest
from typer.testing import CliRunner

from wsaios import Scheduler
from wsaios.cli.root import app

HEADER = "arrival,service,class,priority\n"


def bursts(starts, fast_priority=20):
    """Two slow requests and then a fast one at each start."""
    return "".join(f"{at},4,slow,0\n{at + 1},3,slow,0\n{at + 2},1,fast,{fast_priority}\n" for at in starts)


def tune(*arguments):
    return CliRunner().invoke(app, ["tune", "--sampler", "random", *map(str, arguments)])


def report(*arguments):
    done = tune("--json", *arguments)
    assert done.exit_code == 0, done.output
    return json.loads(done.stdout)


@pytest.fixture
def trace(tmp_path):
    (path := tmp_path / "trace.csv").write_text(HEADER + bursts([0, 100]))
    return path


async def test_the_printed_policy_can_be_set_and_gains_on_the_later_half(trace, tmp_path):
    done = tune(trace, "--policy", "fcfs", "--slots", 1, "--max-slots", 1)
    assert "Set:" in done.stdout
    # In arrival order the three take 4, 6 and 6 s; with the fast one second, 4, 7 and 3 s.
    assert "mean: 5.333 → 4.667" in done.stdout
    assert "12.5% on the later half" in done.stdout
    command = next(line for line in done.stdout.splitlines() if "wsaios policy" in line)
    async with Scheduler(url := f"sqlite:///{tmp_path}/new.db"):
        pass
    applied = await asyncio.to_thread(CliRunner().invoke, app, [*shlex.split(command)[1:], "--ledger", url])
    assert applied.exit_code == 0, applied.output


def test_a_winner_that_loses_on_the_later_half_is_not_recommended(trace):
    trace.write_text(HEADER + bursts([0]) + "100,4,slow,0\n101,1,fast,0\n102,3,slow,20\n")
    arguments = (trace, "--policy", "fcfs", "--slots", 1, "--max-slots", 1)
    found = report(*arguments)
    assert found["earlier"]["gain"] > 0 >= found["later"]["gain"]
    assert "Keep the current settings" in tune(*arguments).stdout


@pytest.mark.parametrize("price, slots", [(0, 3), (1, 1)])
def test_slots_are_bounded_and_priced(trace, price, slots):
    assert report(trace, "--slots", 2, "--max-slots", 3, "--slot-price", price)["best"]["slots"] == slots


def test_the_batch_size_reaches_a_maximum_that_is_no_power_of_two(trace):
    trace.write_text("arrival,service\n" + "0,1\n" * 3 + "9,1\n" * 3)
    found = report(trace, "--slots", 1, "--max-slots", 1, "--max-batch-size", "call=3", "--trials", 12)
    assert (found["best"]["batch_sizes"], found["trials"], found["recommended"]) == ([["call", 3]], 12, True)


def test_missed_deadlines_of_one_class_can_be_minimized(trace):
    found = report(
        trace,
        "--policy",
        "fcfs",
        "--slots",
        1,
        "--max-slots",
        1,
        "--deadline",
        "fast=3",
        "--minimize",
        "missed",
        "--class",
        "fast",
    )
    assert (found["later"]["current"]["measure"], found["later"]["tuned"]["measure"]) == (1, 0)


async def test_a_ledger_is_a_trace(tmp_path):
    async with Scheduler(url := f"sqlite:///{tmp_path}/app.db") as scheduler:
        scheduler.add_handler("echo", lambda number: number)
        for number in range(5):
            await scheduler.result(await scheduler.submit("echo", {"number": number}))
    found = report("--from-ledger", url, "--trials", 3)
    assert [found[half]["tuned"]["classes"][0]["count"] for half in ("earlier", "later")] == [2, 3]


@pytest.mark.parametrize(
    "arguments, cause",
    [
        ("--minimize speed", "one of mean"),
        ("--minimize missed", "no deadlines"),
        ("--class nobody", "no class 'nobody'"),
        ("--policy fcfs,priority", "only the current policy"),
        ("--min-slots 5 --max-slots 4", "at least 5"),
        ("--reserve interactive=2 --max-slots 2", "at least 3"),
        ("--max-batch-size nothing=4", "no handler 'nothing'"),
        ("--sampler luck", "one of ga"),
    ],
)
def test_bad_options_name_their_cause(trace, arguments, cause):
    done = tune(trace, *arguments.split())
    assert done.exit_code == 2
    assert cause in done.stderr


def test_one_request_has_no_halves(trace):
    trace.write_text("arrival,service\n0,1\n")
    assert "at least two requests" in tune(trace).stderr
