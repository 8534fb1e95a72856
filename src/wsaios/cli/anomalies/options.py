"""The options of ``wsaios anomalies``."""

from typing import Annotated

import msgspec
import typer

from wsaios.cli.options import JsonOption


class AnomalyOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of ``wsaios anomalies``."""

    source: Annotated[
        str,
        typer.Argument(metavar="FILE|URL", help="A table such as a CSV file, or your Prometheus.", show_default=False),
    ]
    time_column: Annotated[str, typer.Option("--time-column", help="The file's column of times.")] = "timestamp"
    value_column: Annotated[str, typer.Option("--value-column", help="The file's column of values.")] = "value"
    query: Annotated[str | None, typer.Option("--query", metavar="PROMQL", help="The query for Prometheus.")] = None
    hours: Annotated[float, typer.Option("--hours", min=0, max=100_000, help="Hours to query, up to now.")] = 24
    step_s: Annotated[float, typer.Option("--step", min=0.001, help="Seconds between the query's points.")] = 60
    token_env: Annotated[
        str | None,
        typer.Option("--token-env", metavar="NAME", help="Environment variable with a bearer token for Prometheus."),
    ] = None
    model: Annotated[str, typer.Option("--model", help="smoothing, or lstm (needs the extra lstm).")] = "smoothing"
    season: Annotated[
        int, typer.Option("--season", help="Points after which the series repeats; 0 if it does not.")
    ] = 0
    sigmas: Annotated[
        float | None, typer.Option("--sigmas", help="Distance from the forecast that is unusual. Default: 2.")
    ] = None
    steps: Annotated[
        int | None, typer.Option("--steps", help="Unusual points in a row that make an anomaly. Default: 4.")
    ] = None
    train_steps: Annotated[
        int | None, typer.Option("--train-steps", help="Points at the start that train the LSTM. Default: a third.")
    ] = None
    as_json: JsonOption = False
