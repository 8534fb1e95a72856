"""The options of ``wsaios anomalies``."""

from typing import Annotated

import msgspec
import typer

from wsaios.cli.common.options import JsonOption


class AnomalyOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of ``wsaios anomalies``."""

    source: Annotated[
        str,
        typer.Argument(metavar="FILE|URL", help="A table such as a CSV file, or a Prometheus URL.", show_default=False),
    ]
    time_column: Annotated[str, typer.Option("--time-column", help="Column that holds the timestamps.")] = "timestamp"
    value_column: Annotated[str, typer.Option("--value-column", help="Column that holds the values.")] = "value"
    query: Annotated[str | None, typer.Option("--query", metavar="PROMQL", help="PromQL query to run.")] = None
    hours: Annotated[float, typer.Option("--hours", min=0, max=100_000, help="How many hours of history to query.")] = (
        24
    )
    step_s: Annotated[float, typer.Option("--step", min=0.001, help="Seconds between data points in the query.")] = 60
    token_env: Annotated[
        str | None,
        typer.Option("--token-env", metavar="NAME", help="Environment variable with a bearer token for Prometheus."),
    ] = None
    model: Annotated[
        str, typer.Option("--model", help="Forecasting model: smoothing, or lstm (needs the lstm extra).")
    ] = "smoothing"
    season: Annotated[
        int, typer.Option("--season", help="Length of a repeating pattern, in points; 0 if there isn't one.")
    ] = 0
    sigmas: Annotated[
        float | None,
        typer.Option("--sigmas", help="How many standard deviations from the forecast count as unusual. Default: 2."),
    ] = None
    steps: Annotated[
        int | None, typer.Option("--steps", help="How many unusual points in a row count as an anomaly. Default: 4.")
    ] = None
    train_steps: Annotated[
        int | None,
        typer.Option("--train-steps", help="How many points to train the LSTM on. Default: the first third."),
    ] = None
    as_json: JsonOption = False
