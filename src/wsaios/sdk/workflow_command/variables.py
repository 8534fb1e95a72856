"""Compare the environment variables of two commands whose Python steps would share a process.

The variables of a terminal or a service manager, which include editors, pagers and PATH, count only if a step's file
has their name in quotes. PATH counts like any other variable if such a file starts programs, or if the run has given up
the ledger.

A command imports the modules of another command's run only when that run continues in its process. A variable that only
one run's modules add makes no run wait for a busy one, unless it selects a server, key or database. A run that has
given up the ledger joins a busy one from which it differs only in such variables, and that one is warned.
"""

import os
import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from wsaios.batches.sharing.run_needs import VariableNeed, is_access_variable, salted

_READ_BY_LIBRARIES: Final = ("PG", "AWS_")
_NEVER_COMPARED: Final = frozenset({"_", "WSAIOS_PARENTS"})
_OF_SESSION: Final = re.compile(
    # Shells and terminals.
    r"SHELL|SHLVL|PWD|OLDPWD|PS[1-4]|PROMPT|PROMPT_COMMAND|LINES|COLUMNS|TERM|TERMCAP|TERMINFO|COLORTERM|COLORFGBG"
    r"|LS_COLORS|LSCOLORS|GPG_TTY|STY|WINDOW|WINDOWID|DISPLAY|WAYLAND_DISPLAY|XAUTHORITY|TMUX|SESSIONNAME"
    r"|SSH_(CLIENT|CONNECTION|TTY|AUTH_SOCK|AGENT_PID)"
    r"|(TERM|TMUX|ITERM|KITTY|ALACRITTY|WEZTERM|KONSOLE|GNOME_TERMINAL|VTE|VSCODE|WT|DBUS|XDG_SESSION)_\w+"
    # Editors and pagers.
    r"|(GIT_|SUDO_)?EDITOR|VISUAL|(AWS_|BAT_|GH_|GIT_|MAN|PSQL_)?PAGER|LESS|LESSOPEN|LESSCLOSE"
    # Service managers.
    r"|INVOCATION_ID|JOURNAL_STREAM|NOTIFY_SOCKET|MAINPID|MANAGERPID|XDG_RUNTIME_DIR|LISTEN_(PID|FDS|FDNAMES)"
    r"|WATCHDOG_(PID|USEC)|TRIGGER_UNIT|(SYSTEMD|MEMORY_PRESSURE|TRIGGER_TIMER|SUPERVISOR|XPC)_\w+"
)
_STARTS_PROGRAM: Final = re.compile(
    r"subprocess|\b(popen|startfile|pexpect|plumbum)\b|\b(system|which|exec[lv]p?e?|(posix_)?spawn[lv]?p?e?)\("
    r"|\b(import|from) sh\b"
)
_WORD: Final = re.compile(r"\w+")
_QUOTED_WORD: Final = re.compile(r"""(?:["']|\$\{?)(\w+)""")


def variable_digests(salt: str) -> dict[str, str]:
    """Return a salted digest of each variable of this process, by name."""
    names = os.environ.keys() - _NEVER_COMPARED
    return salted({name.encode(errors="backslashreplace").decode(): os.environ.get(name) for name in names}, salt)


def added_variables(given: frozenset[str]) -> list[str]:
    """Return the names that code in this process has added, other than those that may select a database or account."""
    return sorted(name for name in os.environ.keys() - given if not name.startswith(_READ_BY_LIBRARIES))


def selects_service(name: str) -> bool:
    """Return whether a variable may select a server, a key or a database."""
    return name.startswith(_READ_BY_LIBRARIES) or is_access_variable(name)


def conflicting_variables(need: VariableNeed, salt: str, added_here: Sequence[str] = ()) -> list[str]:
    """Return the names of the variables that keep another command's functions from running in this process."""
    differing = {name for name, _ in variable_digests(salt).items() ^ need.digests.items()}
    if need.added is not None:
        differing -= set(need.added).difference(os.environ)
        differing -= set(added_here).difference(need.digests)
    source = _source_of(need.files) if differing else ""
    of_session = set(filter(_OF_SESSION.fullmatch, differing))
    # A run that has given up the ledger keeps its PATH, with which a library may look for a program.
    if "PATH" in differing and need.added is not None and not _STARTS_PROGRAM.search(source):
        of_session.add("PATH")
    conflicting = differing - of_session
    if not need.is_strict:
        words = set(_WORD.findall(source))
        conflicting = {name for name in conflicting if name in words or name.startswith(_READ_BY_LIBRARIES)}
    # Outside a string, a word such as COLUMNS or PROMPT is usually the program's own constant.
    return sorted(conflicting | of_session.intersection(_QUOTED_WORD.findall(source)))


def named_variables(names: Collection[str], files: Sequence[str]) -> set[str]:
    """Return those of the names that stand in one of these source files."""
    return set(names).intersection(_WORD.findall(_source_of(files))) if names else set()


def _source_of(files: Sequence[str | bytes]) -> str:
    texts = []
    for file in files:
        with suppress(OSError):
            texts.append(Path(os.fsdecode(file)).read_text("utf-8", "replace"))
    return "\n".join(texts)
