"""Check the options of ``wsaios loadtest``, run it, and print its report."""

import math
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec
import typer

from wsaios.cli.common.errors import exit_with_error, reporting_errors
from wsaios.cli.common.event_loop import run_loop
from wsaios.cli.exit_codes import INTERRUPTED, SOME_FAILED
from wsaios.cli.loadtest.options import LoadTestOptions
from wsaios.cli.terminal.output import print_result, printable, table
from wsaios.cli.terminal.streams import print_stderr
from wsaios.config.sections.cluster import check_url
from wsaios.kernel.errors import InvalidInput, Unauthenticated
from wsaios.monitoring.loadtest.chart import chart, step_name
from wsaios.monitoring.loadtest.results import Report, Step
from wsaios.monitoring.loadtest.run import LoadTest, run
from wsaios.monitoring.loadtest.target import ChatRequest, TaskRequest
from wsaios.transport.http.connection import checked_key

_USERS: Final = "1000,2000,5000,10000"
_MAX_LOAD: Final = 100_000


def loadtest(options: LoadTestOptions) -> None:
    """Run the command."""
    with reporting_errors(as_json=options.as_json):
        test = _test(options)
        if not os.environ.get(options.key_env, "").strip():
            raise Unauthenticated(f"{test.url} needs a key; set {options.key_env}")
        key = checked_key(test.url, os.environ[options.key_env])
        report = run_loop(run(test, key, lambda step: print_stderr(f"{step_name(step)} for {step.seconds:g} s")))
    print_result(report, _lines(report), as_json=options.as_json)
    for note in report.notes:
        print_stderr(f"wsaios: {note}")
    if options.chart is not None:
        try:
            Path(options.chart).write_text(chart(report), encoding="utf-8")
        except OSError as error:
            # Standard output already holds the report, and with --json it must hold only one object.
            exit_with_error(InvalidInput("--chart", f"cannot be written: {error.strerror}"), as_json=False)
    if report.interrupted or any(step.errors for step in report.steps):
        raise typer.Exit(INTERRUPTED if report.interrupted else SOME_FAILED)


def _test(options: LoadTestOptions) -> LoadTest:
    think_s = 1.0 if options.think_s is None else options.think_s
    times = {
        "--think": think_s,
        "--seconds": options.seconds,
        "--timeout": options.timeout_s,
        "--watch": options.watch_s,
    }
    for flag, seconds in times.items():
        if not math.isfinite(seconds):
            raise InvalidInput(flag, "must be a finite number of seconds")
    if options.chart is not None:
        path = Path(options.chart)
        if path.suffix.lower() != ".svg" or not path.parent.is_dir():
            raise InvalidInput("--chart", "must name a .svg file in a folder that exists")
    url = check_url("URL", options.url).removesuffix("/api/v1")
    return LoadTest(
        url, _request(options), _steps(options), think_s, options.timeout_s, options.watch_s, options.connections
    )


def _request(options: LoadTestOptions) -> TaskRequest | ChatRequest:
    if options.model is not None and options.handler is None:
        if options.arguments is not None or options.no_wait:
            raise InvalidInput("--model", "does not go with --arguments or --no-wait; use --handler model/NAME")
        return ChatRequest(options.model, options.prompt or "Say hello.")
    if options.handler is None or options.model is not None:
        raise InvalidInput("--handler", "give either --handler or --model")
    if options.prompt is not None:
        raise InvalidInput("--prompt", "applies only to --model; give a handler its --arguments")
    try:
        arguments = msgspec.json.decode(os.fsencode(options.arguments or "{}"), type=dict[str, Any])
    except (msgspec.DecodeError, UnicodeError) as error:
        raise InvalidInput("--arguments", f"must be a JSON object: {error}") from None
    return TaskRequest(options.handler, arguments, wait=not options.no_wait)


def _steps(options: LoadTestOptions) -> list[Step]:
    if options.rate is not None:
        if options.users is not None or options.think_s is not None:
            raise InvalidInput("--rate", "does not go with --users or --think")
        return [Step(options.seconds, rate=rate) for rate in _numbers("--rate", options.rate)]
    users = _numbers("--users", _USERS if options.users is None else options.users)
    if users != sorted(users) or not all(count.is_integer() for count in users):
        raise InvalidInput("--users", "must be whole numbers that do not decrease, such as 1000,2000,5000")
    return [Step(options.seconds, users=int(count)) for count in users]


def _numbers(flag: str, text: str) -> list[float]:
    try:
        numbers = [float(part) for part in text.split(",")]
    except ValueError:
        numbers = [0]
    if not all(0 < number <= _MAX_LOAD for number in numbers):
        raise InvalidInput(flag, f"must be numbers above 0 and up to {_MAX_LOAD}, with a comma between steps")
    return numbers


def _lines(report: Report) -> Iterator[str]:
    rows = [
        (
            step_name(Step(step.seconds, step.users, step.target_rate)),
            step.requests,
            *("-" if value is None else f"{value:,.1f}" for value in (step.rate, step.p50_ms, step.p99_ms)),
            sum(step.errors.values()),
            "-" if step.backlog is None else step.backlog,
            ", ".join(f"{count:,} × {cause}" for cause, count in step.errors.items()),
        )
        for step in report.steps
    ]
    yield from table(("LOAD", "REQUESTS", "OK/S", "P50 MS", "P99 MS", "ERRORS", "BACKLOG", "CAUSES"), rows)
    if report.events:
        yield ""
        yield from (f"{event.at_s:7.1f} s  {printable(event.text)}" for event in report.events)
