"""Ask before a command deletes something for good."""

import sys

import typer

from wsaios.kernel.errors import InvalidInput


def confirm(action: str) -> None:
    """Ask whether to carry out an action, such as ``delete 3 chats``, and abort the command otherwise.

    Raises:
        InvalidInput: there is no terminal to ask in.
    """
    if not sys.stdin.isatty():
        raise InvalidInput("--yes", f"this would permanently {action}; pass --yes to confirm that without a terminal")
    typer.confirm(f"Permanently {action}?", abort=True, err=True)
