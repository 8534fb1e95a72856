"""Read the series of ``wsaios anomalies``, and print what is found in them."""

import math
import os
import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
import typer

from wsaios.cli.anomalies.options import AnomalyOptions
from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.exit_codes import SOME_FAILED
from wsaios.cli.terminal.output import print_result, printable, table
from wsaios.cli.terminal.streams import print_stderr
from wsaios.config.convert import convert
from wsaios.config.sections.anomalies import ForecastConfig
from wsaios.config.sections.cluster import check_url
from wsaios.kernel.errors import InvalidInput
from wsaios.monitoring.anomalies.readers import read_prometheus, read_table
from wsaios.monitoring.anomalies.series import Findings, Series, default_train_steps, find_anomalies


def anomalies(options: AnomalyOptions) -> None:
    """Run the command."""
    with reporting_errors(as_json=options.as_json):
        config = _config(options)
        per_series = []
        too_short = []
        for series in _read(options):
            train_steps = options.train_steps or default_train_steps(len(series.values))
            try:
                per_series.append(find_anomalies(series, msgspec.structs.replace(config, train_steps=train_steps)))
            except InvalidInput as error:
                too_short.append(error)
        if not per_series:
            raise too_short[0]
    for skipped in too_short:
        print_stderr(f"wsaios: skipped {printable(str(skipped))}")
    print_result(per_series, (line for findings in per_series for line in _lines(findings)), as_json=options.as_json)
    if any(findings.anomalies for findings in per_series):
        raise typer.Exit(SOME_FAILED)


def _config(options: AnomalyOptions) -> ForecastConfig:
    given = {name: getattr(options, name) for name in ("model", "season", "sigmas", "steps", "train_steps")}
    try:
        return convert("", {name: value for name, value in given.items() if value is not None}, ForecastConfig)
    except InvalidInput as error:
        reason = "must be smoothing or lstm" if error.field == "model" else error.reason
        raise InvalidInput(f"--{error.field.replace('_', '-')}", reason) from None


def _read(options: AnomalyOptions) -> list[Series]:
    if "://" not in options.source:
        if options.query is not None:
            raise InvalidInput("--query", "needs the URL of Prometheus, such as http://HOST:9090, in place of a file")
        return [read_table(Path(options.source), options.time_column, options.value_column)]
    url = check_url("URL", options.source)
    headers = {}
    if options.query is None:
        raise InvalidInput("--query", "is needed for Prometheus")
    if not math.isfinite(options.hours + options.step_s):
        raise InvalidInput("--hours and --step", "must be finite numbers")
    if options.token_env is not None:
        token = os.environ.get(options.token_env, "").strip()
        if not (token and token.isascii() and token.isprintable()):
            raise InvalidInput("--token-env", "must name an environment variable that holds one line of ASCII")
        headers["Authorization"] = f"Bearer {token}"
    seconds = options.hours * 3600
    return read_prometheus(
        url, options.query, end_s=time.time(), seconds=seconds, step_s=options.step_s, headers=headers
    )


def _lines(findings: Findings) -> Iterator[str]:
    count = len(findings.anomalies)
    noun = "anomaly" if count == 1 else "anomalies"
    yield (
        f"{printable(findings.series)}: {count:,} {noun} in {findings.points:,} points, "
        f"judged from {findings.judged_from:%Y-%m-%d %H:%M:%S} UTC"
    )
    if count:
        rows = [(a.fired_at, a.resolved_at or "-", f"{a.value:,.6g}", f"{a.expected:,.6g}") for a in findings.anomalies]
        yield from table(("FIRED", "RESOLVED", "VALUE", "EXPECTED"), rows)
