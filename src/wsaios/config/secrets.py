"""The secrets that this process was configured with, so that they can be removed from stored log lines and errors.

Like the environment from which most of them come, they belong to the whole process.
"""

import os
import re
from collections.abc import Iterable
from typing import Any, Final
from urllib.parse import quote, unquote

from wsaios.config.redaction import REDACTED, redacted

_SECRET_VARIABLE: Final = re.compile(r"(KEY|SECRET|TOKEN|PASSWORD)\Z")
_IN_URL: Final = re.compile(r"://[^\s:/]*:([^\s/]+)@|[?&][\w-]*(?:key|token|sig|secret|password)=([^\s&]+)")
_LEAST_CHARS: Final = 8
_LEAST_LETTERS: Final = 12
"""Shorter values may be placeholders such as ``none`` or ``postgres``, which also occur in ordinary text."""
_variables: Final[set[str]] = set()
_by_source: Final[dict[object, frozenset[str]]] = {}


def add_secrets(values: Iterable[str], source: object = None) -> None:
    """Record secrets. If they have a `source`, such as a key that is renewed, they replace its earlier ones."""
    stripped = (value.strip() for value in values)
    long = [secret for secret in stripped if len(secret) >= (_LEAST_LETTERS if secret.isalpha() else _LEAST_CHARS)]
    forms = frozenset(form for secret in long for form in (secret, quote(secret, safe="", errors="replace")))
    _by_source[source] = forms if source else forms.union(_by_source.get(None, ()))


def add_settings(value: Any, keys: tuple[str, ...] = ()) -> None:
    """Record the secrets in settings, and in the variables that they name. `keys` lead from the top of the file."""
    if isinstance(value, dict):
        for key, member in value.items():
            add_settings(member, (*keys, str(key)))
    elif isinstance(value, list | tuple):
        for member in value:
            add_settings(member, keys)
    elif isinstance(value, str) and any(key.endswith("_env") and key != "runtime_env" for key in keys):
        _variables.add(value)
        _add_value(os.environ.get(value, ""), is_secret=True)
    elif isinstance(value, str):
        _add_value(value, is_secret=redacted(value, keys) != value)


def add_environment() -> None:
    """Record the values of the variables that settings name, or whose own names say that they are secret."""
    for name, value in os.environ.items():
        _add_value(value, is_secret=name in _variables or bool(_SECRET_VARIABLE.search(name)))


def without_secrets(text: str) -> str:
    """Return a text in which `REDACTED` replaces each recorded secret."""
    present = [secret for secrets in tuple(_by_source.values()) for secret in secrets if secret in text]
    for secret in sorted(present, key=len, reverse=True):
        text = text.replace(secret, REDACTED)
    return text


def _add_value(value: str, *, is_secret: bool) -> None:
    """Record the credentials in a URL. Of any other secret, record each word too, as in ``Bearer TOKEN``."""
    credentials = [form for match in _IN_URL.findall(value) for group in match for form in (group, unquote(group))]
    if credentials or is_secret:
        add_secrets(credentials or [value, *value.split()])
