"""The options of ``wsaios simulate``."""

from typing import Annotated

import msgspec
import typer

from wsaios.cli.common.options import JsonOption
from wsaios.cli.common.table_options import (
    DecimalOption,
    DelimiterOption,
    EncodingOption,
    FormatOption,
    HeaderLineOption,
    QuotingOption,
    SheetOption,
    SkipOption,
)


class ReplayOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options that describe a trace and the scheduler that replays it, shared with ``wsaios tune``."""

    trace: Annotated[
        str | None,
        typer.Argument(
            metavar="TRACE",
            help="A table of arrival and service times, an Azure or Mooncake LLM trace, or a WfFormat 1.5 workflow; "
            "- for standard input.",
        ),
    ] = None
    from_ledger: Annotated[
        str | None,
        typer.Option(
            "--from-ledger", metavar="LEDGER", help="Replay a ledger's finished tasks instead of a trace file."
        ),
    ] = None
    slots: Annotated[
        str,
        typer.Option("--slots", metavar="N[,LANE=N…]", help="Slots in the default lane, and in any additional lanes."),
    ] = "8"
    lane: Annotated[
        list[str] | None,
        typer.Option("--lane", metavar="HANDLER=LANE", help="Assign a handler to a lane. Repeatable."),
    ] = None
    reserve: Annotated[
        list[str] | None,
        typer.Option(
            "--reserve",
            metavar="[LANE:]CLASS=N",
            help="Reserve slots for a priority class and higher ones: interactive (priority 50 and up) or default. "
            "Repeatable.",
        ),
    ] = None
    limit: Annotated[
        list[str] | None,
        typer.Option(
            "--limit",
            metavar="ON=[UNIT=]NUMBER[/TIME]",
            help="A limit as in `wsaios limit`, such as handler:embed=8 or tenant:*=60/m. Repeatable. "
            "It replaces the ledger's limit for the same target; the ledger's other limits still apply.",
        ),
    ] = None
    batch_size: Annotated[
        list[str] | None,
        typer.Option(
            "--batch-size",
            metavar="HANDLER=ROWS",
            help="Micro-batch size of a handler. A call lasts as long as its slowest row. Repeatable.",
        ),
    ] = None
    max_wait_ms: Annotated[
        float, typer.Option("--max-wait-ms", min=0.0, max=3.6e6, help="How long a micro-batch waits for more rows.")
    ] = 10.0
    speed: Annotated[float, typer.Option("--speed", min=0.001, max=1e6, help="Multiply the arrival rate by this.")] = (
        1.0
    )
    fair_share: Annotated[bool, typer.Option("--fair-share", help="Share slots fairly between tenants.")] = False
    weight: Annotated[
        list[str] | None,
        typer.Option("--weight", metavar="TENANT=NUMBER", help="A tenant's weight; implies --fair-share. Repeatable."),
    ] = None
    preempt: Annotated[
        bool, typer.Option("--preempt", help="Let waiting work of a higher priority class preempt running calls.")
    ] = False
    priority: Annotated[
        list[str] | None,
        typer.Option("--priority", metavar="CLASS=NUMBER", help="Priority of a request class. Repeatable."),
    ] = None
    deadline: Annotated[
        list[str] | None,
        typer.Option(
            "--deadline",
            metavar="CLASS=SECONDS",
            help="Deadline for a request class, counted from arrival. Repeatable.",
        ),
    ] = None
    by: Annotated[
        str,
        typer.Option(
            "--class-by",
            metavar="MEASURE",
            help="How to sort model requests into short and long: context uses prompt length, and service uses run "
            "time, which a real scheduler can't know in advance. With service, a workflow's critical path also "
            "uses actual run times.",
        ),
    ] = "context"
    model: Annotated[
        str,
        typer.Option(
            "--model-ms", metavar="A,B,C", help="Service time of a request: A + B × context + C × generated, in ms."
        ),
    ] = "10,0.15,30"
    format: FormatOption = None
    encoding: EncodingOption = None
    delimiter: DelimiterOption = None
    decimal: DecimalOption = None
    header_line: HeaderLineOption = None
    sheet: SheetOption = None
    quoting: QuotingOption = None
    skip: SkipOption = None
    dates: Annotated[
        str | None,
        typer.Option(
            "--dates", metavar="STYLE", help="How to read ambiguous times: day-first, month-first, excel or seconds."
        ),
    ] = None
    seed: Annotated[int, typer.Option("--seed", help="Random seed. The same seed gives identical output.")] = 0
    as_json: JsonOption = False


class SimulateOptions(ReplayOptions, frozen=True, kw_only=True):
    """The options of ``wsaios simulate``, one field each."""

    policy: Annotated[
        str,
        typer.Option(
            "--policy",
            metavar="P[,P…]",
            help="Policies to compare: names from `wsaios policy`, optionally with parameters (priority:point_s=60). "
            "With --from-ledger, `recorded` is the ledger's own policy.",
        ),
    ] = "fcfs,priority"
    slo_ms: Annotated[
        float | None,
        typer.Option("--slo-ms", min=0.0, help="Report the share of requests completed within this many ms."),
    ] = None
    out: Annotated[
        str | None, typer.Option("--out", "-o", metavar="FILE", help="Write an HTML report with charts.")
    ] = None
