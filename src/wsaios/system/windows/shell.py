"""Write commands that the user can paste into a shell, and keep a shell from interpreting arguments."""

import ntpath
import re
import shlex
from collections.abc import Sequence
from typing import Final

MAY_DROP_QUOTES: Final[bool] = True
"""Before version 7.3, PowerShell removes double quotes from a program's arguments, however they are written."""
_PLAIN: Final = re.compile(r"-[\w-]*|(?!-)[\w./\\:=+-]+")
"""PowerShell would split another word that starts with a hyphen, such as ``-a.csv``, at its dot."""
_EXPANDED: Final = re.compile(r'[$`"“”„]')
_SINGLE_QUOTE: Final = re.compile("['\u2018-\u201b]")
_BATCH_FILE: Final = re.compile(r"\.(bat|cmd)[. ]*\Z", re.IGNORECASE)  # Windows drops dots and spaces at the end
_CMD_SYNTAX: Final = re.compile(r'["%!^&|<>\x00-\x1f]')


def quote(word: str) -> str:
    """Return a word that PowerShell passes to a program unchanged. Where one form can, it also suits cmd.exe."""
    if _PLAIN.fullmatch(word):
        return word
    if _EXPANDED.search(word):
        return "'" + _SINGLE_QUOTE.sub(r"\g<0>\g<0>", word) + "'"
    return f'"{word}"'


def from_sh(command: str) -> str:
    """Rewrite commands for `sh` that are joined by ``&&``, which Windows PowerShell lacks."""
    return " and then: ".join(" ".join(map(quote, shlex.split(step))) for step in command.split(" && "))


def check_arguments(argv: Sequence[str]) -> None:
    """Raise `ValueError` if the program is a batch file, and cmd.exe would interpret a part of its command line."""
    for number, word in enumerate(argv if _BATCH_FILE.search(ntpath.normpath(argv[0])) else ()):
        # Python quotes a word that has a space. That protects parentheses, as in "Program Files (x86)".
        if match := _CMD_SYNTAX.search(word) or (" " not in word and re.search(r"[()]", word)):
            place = f"argument {number}; pass such text on stdin, or run an .exe" if number else "its path"
            raise ValueError(f"it is a batch file, so cmd.exe would interpret {match[0]!r} in {place}")
