"""``wsaios state``: read and write the state that goals, rules and triggers observe."""

from typing import Annotated

import msgspec
import typer

from wsaios.cli.common.connect import open_client
from wsaios.cli.common.options import JsonOption, LedgerOption
from wsaios.cli.terminal.output import print_json, print_lines, print_result, table
from wsaios.kernel.errors import InvalidInput

state = typer.Typer(name="state", help="Read and write the shared state.", no_args_is_help=True)
Key = Annotated[str, typer.Argument(metavar="KEY", help="A dotted key, such as site.score.")]
IfVersion = Annotated[
    int | None,
    typer.Option(
        "--if-version",
        min=0,
        metavar="N",
        help="Fail unless the key is at this version. Use 0 to require an unset key.",
    ),
]


@state.command("get")
def get_value(
    key: Annotated[
        str | None, typer.Argument(metavar="[KEY]", help="A dotted key. Omit it to print the whole state.")
    ] = None,
    *,
    ledger: LedgerOption = None,
    as_json: JsonOption = False,
) -> None:
    """Print a key's value as JSON. With --json, print its version too."""
    with open_client(ledger, as_json=as_json) as client:
        if key is None:
            print_json(client.state.snapshot())
            return
        stored = client.state.read(key)
        if not stored.version:
            raise InvalidInput(f"state {key!r}", "it has no value")
        print_json({"value": stored.value, "version": stored.version} if as_json else stored.value)


# Without this setting, a negative number would be read as an option.
@state.command("set", context_settings={"ignore_unknown_options": True})
def set_value(
    key: Key,
    value: Annotated[str, typer.Argument(metavar="VALUE", help="The value, parsed as JSON if possible.")],
    *,
    if_version: IfVersion = None,
    ledger: LedgerOption = None,
    as_json: JsonOption = False,
) -> None:
    """Set a key's value, and print its new version."""
    with open_client(ledger, as_json=as_json) as client:
        expected = None if if_version is None else {key: if_version}
        version = client.state.update({key: _parsed(value)}, expected_versions=expected)[key]
        print_result({"version": version}, [f"{key} has version {version}"], as_json=as_json)


@state.command("delete")
def delete_value(
    key: Key, *, if_version: IfVersion = None, ledger: LedgerOption = None, as_json: JsonOption = False
) -> None:
    """Delete a key and everything below it."""
    with open_client(ledger, as_json=as_json) as client:
        deleted = client.state.delete(key, expected_version=if_version)
        print_result({"deleted": deleted}, [f"{key} is deleted" if deleted else f"{key} had no value"], as_json=as_json)


@state.command()
def history(key: Key, *, ledger: LedgerOption = None, as_json: JsonOption = False) -> None:
    """List a key's recent values, newest first."""
    with open_client(ledger, as_json=as_json) as client:
        changes = client.state_history(key)
        if as_json:
            print_json(changes)
            return
        rows = [
            [change.version or "deleted", change.at, msgspec.json.encode(change.value).decode()] for change in changes
        ]
        print_lines(table(["version", "at", "value"], rows) if rows else [f"no change of {key} is recorded"])


def _parsed(text: str) -> object:
    if text.startswith("--"):
        raise InvalidInput("VALUE", f"{text!r} is not an option; to store this text, write it as a JSON string")
    try:
        return msgspec.json.decode(text.encode(errors="surrogateescape"))
    except (msgspec.DecodeError, RecursionError, UnicodeDecodeError) as error:
        if text.lstrip().startswith(("{", "[")):
            raise InvalidInput("VALUE", f"{error}; to store this text, write it as a JSON string") from None
        return text
