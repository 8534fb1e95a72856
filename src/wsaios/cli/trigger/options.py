"""The options of ``wsaios trigger add``."""

from typing import Annotated

import msgspec
import typer

from wsaios.cli.common.options import JsonOption, LedgerOption


class TriggerOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of ``wsaios trigger add``, one field each."""

    handler: Annotated[
        str | None, typer.Argument(metavar="HANDLER", help="Handler to run. Omit it if you pass --workflow.")
    ] = None
    cron: Annotated[
        str | None, typer.Option("--cron", metavar="EXPRESSION", help="Fire on this schedule, such as '0 3 * * *'.")
    ] = None
    at: Annotated[
        str | None,
        typer.Option(
            "--at", metavar="TIME", help="Fire once at this time. Include the offset, as in 2026-12-24T18:00+01:00."
        ),
    ] = None
    on_event: Annotated[
        str | None, typer.Option("--on-event", metavar="NAME", help="Fire on each event with this name.")
    ] = None
    on_change: Annotated[
        str | None,
        typer.Option(
            "--on-change", metavar="KEY", help="Fire when this state key changes. Use prefix* to watch several keys."
        ),
    ] = None
    where: Annotated[
        str, typer.Option("--where", metavar="CEL", help="Fire only on events or changes that match this condition.")
    ] = ""
    tz: Annotated[str, typer.Option("--tz", metavar="ZONE", help="Time zone for --cron.")] = "UTC"
    args: Annotated[
        str | None,
        typer.Option(
            "--args", metavar="JSON", help="Handler arguments, as a JSON object. Use ${ … } for CEL expressions."
        ),
    ] = None
    rows: Annotated[
        str | None,
        typer.Option(
            "--rows",
            metavar="JSON",
            help="Start a batch with these rows: a list of objects, or an expression that returns one.",
        ),
    ] = None
    workflow: Annotated[
        str | None, typer.Option("--workflow", metavar="NAME", help="Start a run of this published workflow.")
    ] = None
    input: Annotated[
        list[str] | None,
        typer.Option(
            "--input", metavar="NAME=VALUE", help="A workflow input. Use ${ … } for CEL expressions. Repeatable."
        ),
    ] = None
    name: Annotated[str | None, typer.Option("--name", help="Trigger name. Default: the handler or workflow name.")] = (
        None
    )
    overlap: Annotated[
        str | None,
        typer.Option(
            "--overlap",
            metavar="POLICY",
            help="What to do if the previous run hasn't finished: skip (default for --cron), queue, cancel_running or "
            "allow.",
        ),
    ] = None
    catch_up: Annotated[
        str | None,
        typer.Option(
            "--catch-up", metavar="WHICH", help="How many missed runs to catch up on: none, one (default) or all."
        ),
    ] = None
    catch_up_limit: Annotated[int | None, typer.Option("--catch-up-limit", help="Maximum runs for --catch-up all.")] = (
        None
    )
    options: Annotated[
        list[str] | None,
        typer.Option(
            "--set", metavar="OPTION=VALUE", help="Set an option on the triggered work, such as priority=5. Repeatable."
        ),
    ] = None
    ledger: LedgerOption = None
    as_json: JsonOption = False
