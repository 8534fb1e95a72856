"""Options and arguments that several commands share."""

import json
import re
from enum import StrEnum
from typing import Annotated, Any, Final

import typer

from wsaios.kernel.errors import InvalidInput

RUN_ID: Final = re.compile(r"run_[0-9][0-9a-z]*")
"""Recognises a run id in an argument that also accepts a file or a workflow name."""
LedgerOption = Annotated[
    str | None,
    typer.Option(
        "--ledger",
        metavar="LEDGER",
        help="Path or URL of the database (the ledger). Default: WSAIOS_LEDGER if set, or sqlite:///wsaios.db.",
    ),
]
MetricsPortOption = Annotated[
    int | None,
    typer.Option(
        "--metrics-port", min=0, max=65535, help="Serve Prometheus metrics on this port, without authentication."
    ),
]
MetricsHostOption = Annotated[str, typer.Option("--metrics-host", help="Address for --metrics-port; 0.0.0.0 for all.")]
ConfigOption = Annotated[
    str | None,
    typer.Option("--config", metavar="FILE", help="Configuration file. Default: wsaios.toml in the working directory."),
]


class LogFormat(StrEnum):
    """The values of ``--log-format``."""

    TEXT = "text"
    JSON = "json"


def _use_log_format(chosen: LogFormat) -> LogFormat:
    if chosen == LogFormat.JSON:
        from wsaios.monitoring.json_log import use_json_logs

        use_json_logs()
    return chosen


LogFormatOption = Annotated[
    LogFormat,
    typer.Option(
        "--log-format",
        envvar="WSAIOS_LOG_FORMAT",
        callback=_use_log_format,
        help="Use json to log one JSON object per line.",
    ),
]
JsonOption = Annotated[bool, typer.Option("--json", help="Print JSON on one line.")]
KeepStepsOption = Annotated[
    bool, typer.Option("--keep-steps", help="Carry on after the stored steps, with the same idempotency keys.")
]
LimitOption = Annotated[
    int, typer.Option("--limit", metavar="N", min=1, max=1000, help="Maximum number of entries to list.")
]
TaskArgument = Annotated[str, typer.Argument(metavar="ID", help="The id of a task, such as task_0s9vgx7540800.")]
TasksArgument = Annotated[
    list[str], typer.Argument(metavar="ID...", help="Ids of tasks, such as task_0s9vgx7540800.", show_default=False)
]
BatchArgument = Annotated[str, typer.Argument(metavar="ID", help="The id of a batch, such as batch_0s9vgx7540800.")]
DataOption = Annotated[str, typer.Option("--data", metavar="JSON", help="The event's data.")]
ReasonOption = Annotated[str, typer.Option("--reason", help="Reason to record in each task's history.")]
WatchOption = Annotated[
    str | None,
    typer.Option("--watch", metavar="FOLDER", help="Publish the workflows in this folder whenever they change."),
]
RulesOption = Annotated[
    str | None,
    typer.Option("--rules", metavar="FOLDER", help="Load the goal rules in this folder whenever they change."),
]


def event_data(text: str) -> Any:
    """Parse the value of ``--data`` for a signal."""
    try:
        return json.loads(text)
    except RecursionError:
        raise InvalidInput("--data", "it is nested too deeply") from None
    except ValueError as error:
        raise InvalidInput("--data", f"this is not JSON: {error}") from None
