"""The options of ``wsaios goal add``, ``update`` and ``feedback``."""

from pathlib import Path
from typing import Annotated, Any

import msgspec
import typer

from wsaios.cli.common import table_options
from wsaios.cli.common.options import JsonOption, LedgerOption
from wsaios.kernel.errors import InvalidInput

GoalArgument = Annotated[str, typer.Argument(metavar="GOAL", help="The id or the description of a goal.")]


class _GoalFlags(msgspec.Struct, frozen=True, kw_only=True):
    """The options that ``add`` and ``update`` share, one field each."""

    metric: Annotated[
        str | None,
        typer.Option(
            "--metric",
            metavar="KEY|CEL",
            help="What to optimize: a state key, or an expression such as result.accuracy.",
        ),
    ] = None
    direction: Annotated[
        str | None, typer.Option("--direction", metavar="up|down", help="Which way is better. Default: up.")
    ] = None
    target: Annotated[float | None, typer.Option("--target", help="The value at which the goal is reached.")] = None
    actions: Annotated[
        list[str] | None,
        typer.Option("--actions", metavar="NAME,…", help="Handlers to run in order, as one strategy. Repeatable."),
    ] = None
    workflow: Annotated[
        list[str] | None,
        typer.Option("--workflow", metavar="NAME", help="A published workflow to run as one strategy. Repeatable."),
    ] = None
    param: Annotated[
        list[str] | None,
        typer.Option(
            "--param",
            metavar="NAME=VALUES",
            help="Values to try for a parameter of --actions or --workflow: 1..8, 0.0..1.0, short,long or JSON. "
            "Repeatable.",
        ),
    ] = None
    strategy: Annotated[
        list[str] | None,
        typer.Option("--strategy", metavar="JSON", help="A strategy with its own parameters. Repeatable."),
    ] = None
    priority: Annotated[
        int | None, typer.Option("--priority", help="Priority of the goal's tasks; higher runs first. Default: 5.")
    ] = None
    weight: Annotated[
        float | None,
        typer.Option("--weight", help="Multiplier for the goal's reward and its share of busy workers. Default: 1."),
    ] = None
    cadence_s: Annotated[
        float | None, typer.Option("--cadence", metavar="SECONDS", help="Minimum time between cycles. Default: 1.")
    ] = None
    deadline: Annotated[
        str | None,
        typer.Option("--deadline", metavar="TIME", help="When the goal expires, such as 2026-12-24T18:00:00+01:00."),
    ] = None
    budget: Annotated[
        list[str] | None,
        typer.Option(
            "--budget",
            metavar="UNIT=AMOUNT",
            help="Limit the goal's seconds, tokens or cost, such as cost=4. The goal expires at the limit.",
        ),
    ] = None
    sampler: Annotated[
        str | None,
        typer.Option(
            "--sampler", metavar="NAME", help="Search algorithm: thompson, ga, tpe, bandit or random. Default: ga."
        ),
    ] = None
    feedback: Annotated[
        bool, typer.Option("--feedback", help="Score each cycle using values that you report later.")
    ] = False
    others: Annotated[
        list[str] | None,
        typer.Option("--set", metavar="OPTION=VALUE", help="Set any other option, such as time_weight=0 or confirm=5."),
    ] = None
    ledger: LedgerOption = None
    as_json: JsonOption = False

    def options(self) -> dict[str, Any]:
        """Return the given options as keyword arguments, without the priority.

        Raises:
            InvalidInput: an option is malformed.
        """
        params = {name: _values(text) for name, text in _pairs("--param", self.param)}
        strategies = [{"actions": [name.strip() for name in names.split(",")]} for names in self.actions or ()]
        named: list[dict[str, Any]] = [*strategies, *({"workflow": name} for name in self.workflow or ())]
        if params and not named:
            raise InvalidInput("--param", "needs --actions or --workflow")
        flags = {
            name: getattr(self, name)
            for name in ("metric", "direction", "target", "weight", "deadline", "sampler", "cadence_s")
        }
        flags["strategies"] = [strategy | {"params": params} for strategy in named] + [
            *map(_value, self.strategy or ())
        ] or None
        flags["feedback"] = self.feedback or None
        flags["budget"] = {name: _value(text) for name, text in _pairs("--budget", self.budget)} or None
        given = {name: value for name, value in flags.items() if value is not None}
        given |= {name: _value(text) for name, text in _pairs("--set", self.others)}
        if given.keys() & {"self", "goal", "desc", "priority"}:
            raise InvalidInput("--set", "cannot set the description or the priority")
        return given


class AddOptions(_GoalFlags, frozen=True, kw_only=True):
    """The options of ``wsaios goal add``."""

    desc: Annotated[
        str, typer.Argument(metavar="DESCRIPTION", help="A description of the goal, which also serves as its name.")
    ]
    tenant: Annotated[str, typer.Option("--tenant", help="The tenant of the goal and its tasks.")] = "default"

    def options(self) -> dict[str, Any]:
        """Return the keyword arguments of `GoalQueue.add`."""
        given = super().options()
        return {"tenant": self.tenant} | {name: value for name, value in given.items() if value is not None}


class UpdateOptions(_GoalFlags, frozen=True, kw_only=True):
    """The options of ``wsaios goal update``."""

    name: GoalArgument
    unset: Annotated[
        list[str] | None,
        typer.Option("--unset", metavar="OPTION", help="Reset an option, such as target, to its default. Repeatable."),
    ] = None

    def options(self) -> dict[str, Any]:
        """Return the keyword arguments of `GoalQueue.update`."""
        given = super().options()
        if self.priority is not None:
            given["priority"] = self.priority
        unset = dict.fromkeys(self.unset or ())
        if both := unset.keys() & {*given, "goal"}:
            raise InvalidInput("--unset", f"{min(both)} is also given a value")
        return given | unset


class FeedbackOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of ``wsaios goal feedback``."""

    file: Annotated[
        Path, typer.Argument(metavar="FILE", help="A table with a task_id column, plus a column for each value.")
    ]
    format: table_options.FormatOption = None
    encoding: table_options.EncodingOption = None
    delimiter: table_options.DelimiterOption = None
    decimal: table_options.DecimalOption = None
    header_line: table_options.HeaderLineOption = None
    sheet: table_options.SheetOption = None
    quoting: table_options.QuotingOption = None
    skip: table_options.SkipOption = None
    ledger: LedgerOption = None
    as_json: JsonOption = False


def _pairs(option: str, texts: list[str] | None) -> list[tuple[str, str]]:
    parts = [text.partition("=") for text in texts or ()]
    for name, equals, _ in parts:
        if not (name and equals):
            raise InvalidInput(option, f"must be NAME=VALUE, not {name + equals!r}")
    return [(name, value) for name, _, value in parts]


def _value(text: str) -> Any:
    try:
        return msgspec.json.decode(text)
    except msgspec.DecodeError:
        return text


def _values(text: str) -> Any:
    """Parse JSON, a range ``LOW..HIGH`` or choices that are separated by commas."""
    if (value := _value(text)) is not text:
        return value
    low, _, high = map(_value, text.partition(".."))
    if isinstance(low, int | float) and isinstance(high, int | float):
        return {"low": low, "high": high}
    return [_value(choice) for choice in text.split(",")]
