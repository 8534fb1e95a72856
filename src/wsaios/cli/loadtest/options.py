"""The options of ``wsaios loadtest``."""

from typing import Annotated

import msgspec
import typer

from wsaios.cli.options import JsonOption


class LoadTestOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of ``wsaios loadtest``."""

    url: Annotated[str, typer.Argument(metavar="URL", help="The address of your `wsaios serve`.", show_default=False)]
    handler: Annotated[str | None, typer.Option("--handler", metavar="NAME", help="Submit tasks of this handler.")] = (
        None
    )
    arguments: Annotated[
        str | None, typer.Option("--arguments", metavar="JSON", help="The handler's arguments, as a JSON object.")
    ] = None
    no_wait: Annotated[
        bool, typer.Option("--no-wait", help="End each request when its task is accepted, not when it has finished.")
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
        typer.Option("--think", min=0, help="Mean seconds between a user's answer and next request. Default: 1."),
    ] = None
    rate: Annotated[
        str | None,
        typer.Option(
            "--rate", metavar="N,N,...", help="Instead of users, requests a second in each step, answered or not."
        ),
    ] = None
    seconds: Annotated[float, typer.Option("--seconds", min=0.1, help="Duration of each step.")] = 30
    connections: Annotated[
        int, typer.Option("--connections", min=0, help="Most connections; waiting for one counts as latency. 0: any.")
    ] = 0
    timeout_s: Annotated[float, typer.Option("--timeout", min=0.001, help="Seconds until a request is an error.")] = 30
    watch_s: Annotated[
        float, typer.Option("--watch", min=0, help="Seconds to keep observing the server after the load.")
    ] = 0
    key_env: Annotated[
        str, typer.Option("--key-env", metavar="NAME", help="Environment variable that holds the key.")
    ] = "WSAIOS_API_KEY"
    chart: Annotated[str | None, typer.Option("--chart", metavar="FILE", help="Write a chart as SVG.")] = None
    as_json: JsonOption = False
