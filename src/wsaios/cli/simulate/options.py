"""The options of ``wsaios simulate``."""

from typing import Annotated

import msgspec
import typer


class SimulateOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of the command: a field each."""

    trace: Annotated[
        str | None,
        typer.Argument(
            metavar="TRACE",
            help="CSV with arrival and service, the Azure trace of requests to a model, or a workflow in WfFormat 1.5.",
        ),
    ] = None
    from_ledger: Annotated[
        str | None, typer.Option("--from-ledger", metavar="LEDGER", help="Replay what ended in a ledger instead.")
    ] = None
    policy: Annotated[
        str,
        typer.Option(
            "--policy",
            metavar="P[,P…]",
            help="Policies to compare, by name, or with values as in priority:point_s=60; see `wsaios policy`. "
            "Of a ledger also `recorded`.",
        ),
    ] = "fcfs,priority"
    slots: Annotated[
        str,
        typer.Option(
            "--slots", metavar="N[,LANE=N…]", help="How many calls run at a time, and how many in more lanes."
        ),
    ] = "8"
    lane: Annotated[
        list[str] | None,
        typer.Option("--lane", metavar="HANDLER=LANE", help="The lane in which a handler runs; may be repeated."),
    ] = None
    reserve: Annotated[
        list[str] | None,
        typer.Option(
            "--reserve",
            metavar="[LANE:]CLASS=N",
            help="Keep slots for a class of work and those above it: interactive (priority 50 and more) or default; "
            "may be repeated.",
        ),
    ] = None
    limit: Annotated[
        list[str] | None,
        typer.Option(
            "--limit",
            metavar="ON=[UNIT=]NUMBER[/TIME]",
            help="A limit as of `wsaios limit`: handler:embed=8, tenant:*=60/m; may be repeated. "
            "Those of a ledger hold, unless there is another one for the same.",
        ),
    ] = None
    batch_size: Annotated[
        list[str] | None,
        typer.Option(
            "--batch-size",
            metavar="HANDLER=ROWS",
            help="Call a handler with up to so many at a time, for as long as the longest takes; may be repeated.",
        ),
    ] = None
    max_wait_ms: Annotated[
        float, typer.Option("--max-wait-ms", min=0.0, max=3.6e6, help="How long such a call waits for more of them.")
    ] = 10.0
    speed: Annotated[float, typer.Option("--speed", min=0.001, max=1e6, help="Multiplies the rate of arrival.")] = 1.0
    slo_ms: Annotated[
        float | None, typer.Option("--slo-ms", min=0.0, help="Count completions within so many milliseconds.")
    ] = None
    fair_share: Annotated[bool, typer.Option("--fair-share", help="Tenants take turns.")] = False
    weight: Annotated[
        list[str] | None,
        typer.Option("--weight", metavar="TENANT=NUMBER", help="Tenants take turns, by weights; may be repeated."),
    ] = None
    preempt: Annotated[
        bool, typer.Option("--preempt", help="Calls give their slots to work of a higher class that waits.")
    ] = False
    priority: Annotated[
        list[str] | None,
        typer.Option("--priority", metavar="CLASS=NUMBER", help="The priority of a class; may be repeated."),
    ] = None
    deadline: Annotated[
        list[str] | None,
        typer.Option("--deadline", metavar="CLASS=SECONDS", help="When a class is due after arrival; may be repeated."),
    ] = None
    by: Annotated[
        str,
        typer.Option(
            "--class-by",
            metavar="MEASURE",
            help="What parts requests to a model into short and long: context, or service, unknown beforehand; "
            "with service the critical path of a workflow is known, too.",
        ),
    ] = "context"
    model: Annotated[
        str,
        typer.Option(
            "--model-ms", metavar="A,B,C", help="Service time of a request: A + B × context + C × generated, in ms."
        ),
    ] = "10,0.15,30"
    seed: Annotated[int, typer.Option("--seed", help="The same seed gives the same bytes.")] = 0
    out: Annotated[str | None, typer.Option("--out", metavar="FILE", help="Write a report in HTML, with drawings.")] = (
        None
    )
    as_json: Annotated[bool, typer.Option("--json", help="JSON on one line, for programs.")] = False
