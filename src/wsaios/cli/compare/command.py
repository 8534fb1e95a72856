"""The flags of ``wsaios compare``. Those that ``batch run`` also has are taken from there."""

from typing import Annotated, Any, Final, get_type_hints

import msgspec
import typer

from wsaios.cli.batch.flags import RunFlags
from wsaios.cli.common.struct_options import command_of
from wsaios.sdk.compare.shared_options import FOR_FULL_RUN

_FIRST_IN_HELP: Final = (
    *("labels", "labels_file", "multi_label", "fields", "schema", "expect_file", "verbatim"),
    *("examples", "examples_column", "folds"),
)
_SHARED: Final = tuple(dict.fromkeys((*_FIRST_IN_HELP, *FOR_FULL_RUN, "retry_failed", "quiet", "as_json")))
_OWN: Final = (
    ("model", list[str], "NAME", "A model to compare, in any form that `batch run` accepts. Repeatable."),
    ("prompt", list[str], "TEMPLATE", "A prompt with {column} placeholders. Repeatable."),
    ("prompt_file", list[str], "FILE", "Read another prompt from a file. Repeatable."),
    ("expect", list[str], "COLUMN", "Column with the right answers; repeatable. Without any, only agreement is shown."),
    ("sample", int, "N", "Compare at most this many random rows. Default: 2000, or 200 without --expect."),
    ("tolerance", float, "SHARE", "How much accuracy you're willing to give up for a lower cost. Default: 0.03."),
    (
        "confidence",
        float,
        "PROBABILITY",
        "Required probability that the recommendation is within --tolerance. Default: 0.95.",
    ),
    ("max_cost", float, "AMOUNT", "Stop once all candidates together have cost this much. Their prices must be known."),
    ("price", list[str], "INPUT,OUTPUT", "The price per million tokens. Pass one for each --model, in the same order."),
    ("out", str, "FILE", "Write the answers side by side, disagreements first: .jsonl, .csv, .xlsx or .parquet."),
    ("report", str, "FILE", "Write an HTML report with accuracy versus cost, per-label results and the method used."),
)
_SHORT: Final = {"model": ("-m",), "out": ("-o",)}


def _flags_of(name: str) -> tuple[str, ...]:
    return ("--" + name.replace("_", "-"), *_SHORT.get(name, ()))


def _fields() -> list[Any]:
    hints = get_type_hints(RunFlags, include_extras=True)
    source = typer.Argument(metavar="INPUT...", help="Tables or documents, in any form that `batch run` accepts.")
    overwrite = typer.Option(
        "--overwrite", help="Replace the --out or --report file even if you edited it or something else wrote it."
    )
    own = [
        (name, Annotated[kind | None, typer.Option(*_flags_of(name), metavar=metavar, help=text)], None)
        for name, kind, metavar, text in _OWN
    ]
    defaults = msgspec.structs.asdict(RunFlags(source=[]))
    shared = [(name, hints[name], defaults[name]) for name in _SHARED if name in defaults]
    return [("source", Annotated[list[str], source]), *own, ("overwrite", Annotated[bool, overwrite], False), *shared]


def _compare(flags: Any) -> None:
    """Find the cheapest model and prompt that is about as accurate as the best.

    Every combination is tested on the same random rows, and more rows are added only until the result is clear.
    It then prints the command for the full run. That run reuses these answers, as does repeating the comparison.

    Exit status: 0 (compared, with or without a recommendation), 2 (bad usage or input),
    75 (a provider is down or refuses the calls, or --max-cost is too low for the first round).
    """
    from wsaios.cli.compare.run import run_compare

    run_compare(msgspec.structs.asdict(flags))


compare = command_of(_compare, msgspec.defstruct("CompareFlags", _fields()), "compare")
