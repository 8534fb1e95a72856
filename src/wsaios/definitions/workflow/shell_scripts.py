"""Find the words of a command that a shell runs as a script."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

_SHELL: Final = re.compile(r"(.*[/\\])?(ba|da|k|z)?sh(\.exe)?", re.IGNORECASE | re.DOTALL)
_LONG_OPTIONS_WITH_VALUE: Final = frozenset({"--rcfile", "--init-file", "--emulate"})
_END_OF_OPTIONS: Final = frozenset({"-", "--"})


def script_positions(command: Sequence[str]) -> Iterator[int]:
    """Yield the index of each script of ``sh -c``. A program such as ``env`` may start the shell."""
    for index, word in enumerate(command):
        if _SHELL.fullmatch(word) and (script := _script_after(command, index)) is not None:
            yield script


def _script_after(command: Sequence[str], shell: int) -> int | None:
    """Return the index of a shell's first operand, if the options before it include ``-c``."""
    has_script = False
    index = shell + 1
    while index < len(command) and command[index].startswith(("-", "+")):
        word = command[index]
        index += 1
        if word in _END_OF_OPTIONS:
            break
        if word.startswith("--"):
            index += 1 if word in _LONG_OPTIONS_WITH_VALUE else 0
        else:
            has_script |= "c" in word
            # Each -o and -O takes the name of an option, as in -eo pipefail.
            index += word.lower().count("o")
    return index if has_script and index < len(command) else None
