"""Spell the options that the library's messages name as the flags of the command line."""

from collections.abc import Mapping
from typing import Final

from wsaios.kernel.message import ANY_VALUE, Option
from wsaios.system import shell

_FLAGS: Final = {
    "fields": "--field",
    "from_step": "--from",
    "id_column": "--id",
    "mapping": "--map",
    "params": "--param",
    "resources": "--resource",
}


def flag_spelling(named: Option, given_as: Mapping[str, str] | None = None) -> str:
    """Return an option as a flag with its value. `given_as` has the flags of options that have more than one."""
    name, value, key = named
    words = name.removesuffix("_s").replace("_", "-")
    flag = (given_as or {}).get(name) or _FLAGS.get(name) or f"--{words}"
    if value is False:
        return f"--no-{words}"
    if value is None or value is True or (value == ANY_VALUE and key is None):
        return flag
    if key is not None:
        return f"{flag} {_quoted(key)}={'N' if value == ANY_VALUE else _quoted(str(value))}"
    return f"{flag} {_quoted(str(value))}"


def _quoted(value: str) -> str:
    if value.isalnum():
        return value
    # A lone comma or full stop would look like the sentence's punctuation.
    return shell.from_sh(f"'{value}'") if value in {",", "."} else shell.quote(value)
