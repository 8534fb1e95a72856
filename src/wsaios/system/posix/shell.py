"""Write commands that the user can paste into a shell."""

import shlex


def quote(word: str) -> str:
    """Return a word that `sh` passes to a program unchanged."""
    return shlex.quote(word)


def from_sh(command: str) -> str:
    """Return a command for `sh` as it is."""
    return command
