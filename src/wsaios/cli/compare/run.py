"""``wsaios compare``: run the comparison, and print its result and the command for the full run."""

import sys
from collections.abc import Mapping
from itertools import count
from pathlib import Path
from typing import Any

import msgspec

from wsaios.batches.plan.options.text_forms import parse_params
from wsaios.cli.batch.repeated_skip import joined_skip
from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.common.needed_extras import Needs, naming_missing_extras
from wsaios.cli.exit_codes import TERMINATED
from wsaios.cli.flags import flag_spelling
from wsaios.cli.start_up import START_UP
from wsaios.cli.terminal.output import print_json, print_lines, printable, spelled
from wsaios.definitions import credentials
from wsaios.kernel.message import Option, spell
from wsaios.sdk.compare.function import run_comparison
from wsaios.sdk.compare.result import ComparisonResult
from wsaios.system import shell, signals
from wsaios.tables.files.addresses import without_credentials
from wsaios.tables.files.listing import WILDCARD
from wsaios.tables.files.opening import Named, NamedInput, names_of


def run_compare(flags: dict[str, Any]) -> None:
    """Compare the candidates that these flags describe."""
    source = tuple(flags.pop("source"))
    as_json = flags.pop("as_json")
    flags["skip"] = joined_skip(flags["skip"])
    flags["include"] = flags["include"] and ",".join(flags["include"])
    START_UP.finish()
    needs = Needs(
        ledger=flags["ledger"],
        flags={"schema": flags["schema"] or flags["fields"]},
        inputs=[*source, flags["expect_file"], flags["examples"]],
        has_examples=flags["examples"] is not None,
        out=flags["out"],
        models=flags["model"] or (),
        config=flags["config"],
        base_url=flags["base_url"],
        max_cost=flags["max_cost"],
        priced=(flags["price"] and flags["model"]) or (),
    )
    with (
        signals.handling(lambda *_: sys.exit(TERMINATED), signals.TERMINATE),
        reporting_errors(as_json=as_json),
        naming_missing_extras(needs),
    ):
        result = run_comparison(NamedInput(source), flags, flag_spelling)
    _hide_credentials(result)
    chosen = result.recommended or result.leader
    command = None if chosen is None else full_run_command(source, chosen.options)
    if as_json:
        print_json(msgspec.to_builtins(result, enc_hook=spelled) | {"command": command})
    elif not flags["quiet"]:
        lines = [*result.table_lines(), "", *(spell(line, flag_spelling) for line in result.findings())]
        lines += [f"{name}: {flags[name]}" for name in ("out", "report") if flags[name]]
        print_lines(map(printable, lines))
        if chosen is not None:
            print_lines([f"to run {'it' if result.recommended else 'the leader'} on all rows:", f"  {command}"])
            if shell.MAY_DROP_QUOTES and '"' in chosen.options.get("prompt", "") + chosen.options.get("system", ""):
                print_lines(["PowerShell before 7.3 drops the double quotes; there, use --prompt-file and wsaios.toml"])


def _hide_credentials(result: ComparisonResult) -> None:
    """Hide the credentials among the candidates' parameters, since their options are printed."""
    for options in (candidate.options for candidate in result.candidates):
        if any(credentials.credentials_in(params := parse_params(options.get("params", ())))):
            shown = credentials.without_credentials(params).items()
            options["params"] = [f"{name}={msgspec.json.encode(value).decode()}" for name, value in shown]


def full_run_command(source: Named, options: Mapping[str, Any]) -> str:
    """Return the command that runs one candidate on all rows, and writes a file that does not exist yet."""
    inputs = [without_credentials(name) for name in names_of(source)]
    words = ["wsaios", "batch", "run", *(f"./{path}" if path.startswith("-") else path for path in inputs)]
    stem = WILDCARD.sub("", Path(inputs[0]).stem).strip("-_") or "all"
    for name, value in options.items():
        for argument in value if isinstance(value, list | tuple) else [value]:
            words += [flag_spelling(Option(name)), *([] if argument is True else [str(argument)])]
    names = (f"{stem}-results{f'-{number}' if number > 1 else ''}.csv" for number in count(1))
    words += ["--keep-columns", "--out", next(name for name in names if not Path(name).exists())]
    return " ".join(map(shell.quote, words))
