"""The options of ``wsaios loadtest``."""

from typing import Annotated

import msgspec
import typer

from wsaios.cli.common.options import JsonOption


class LoadTestOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of ``wsaios loadtest``."""

    url: Annotated[str, typer.Argument(metavar="URL", help="The address of your `wsaios serve`.", show_default=False)]
    handler: Annotated[str | None, typer.Option("--handler", metavar="NAME", help="Submit tasks to this handler.")] = (
        None
    )
    arguments: Annotated[
        str | None, typer.Option("--arguments", metavar="JSON", help="The handler's arguments, as a JSON object.")
    ] = None
    no_wait: Annotated[
        bool, typer.Option("--no-wait", help="Wait only for each task to be accepted, not for it to finish.")
    ] = False
    model: Annotated[
        str | None,
        typer.Option("--model", "-m", metavar="NAME", help="Request chat completions from this model instead."),
    ] = None
    prompt: Annotated[str | None, typer.Option("--prompt", help="The prompt for --model. Default: a greeting.")] = None
    users: Annotated[
        str | None,
        typer.Option(
            "--users", metavar="N,N,...", help="Concurrent users in each step. Default: 1000,2000,5000,10000."
        ),
    ] = None
    think_s: Annotated[
        float | None,
        typer.Option("--think", min=0, help="Average seconds that a user waits between requests. Default: 1."),
    ] = None
    rate: Annotated[
        str | None,
        typer.Option(
            "--rate",
            metavar="N,N,...",
            help="Instead of simulating users, send this many requests per second in each step, without waiting for "
            "responses.",
        ),
    ] = None
    seconds: Annotated[float, typer.Option("--seconds", min=0.1, help="Duration of each step.")] = 30
    connections: Annotated[
        int,
        typer.Option(
            "--connections",
            min=0,
            help="Maximum connections, or 0 for no limit. Waiting for a connection counts as latency.",
        ),
    ] = 0
    timeout_s: Annotated[float, typer.Option("--timeout", min=0.001, help="Seconds before a request times out.")] = 30
    watch_s: Annotated[
        float, typer.Option("--watch", min=0, help="Seconds to keep watching the server after the load ends.")
    ] = 0
    key_env: Annotated[
        str, typer.Option("--key-env", metavar="NAME", help="Environment variable that holds the API key.")
    ] = "WSAIOS_API_KEY"
    chart: Annotated[str | None, typer.Option("--chart", metavar="FILE", help="Write a chart as SVG.")] = None
    as_json: JsonOption = False
