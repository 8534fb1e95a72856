"""Remove the secrets from a configuration that is stored or shown, and put a node's own secrets back.

The secrets are the user, password and query of an address, the path of a webhook, and any text under a key such as
``token``, ``api_key``, ``password``, ``secret`` or ``headers``.
"""

import re
from typing import Any, Final

from wsaios.config.convert import key_path
from wsaios.kernel.errors import InvalidInput

REDACTED: Final = "<redacted>"
_SECRET_KEY: Final = re.compile(
    r"secret|passw|credential|(^|[_.-])(pwd|token|key|apikey|auth|authorization|dsn|headers|env)$", re.IGNORECASE
)
_USER: Final = re.compile(r"(?<=://)\S*@")
_QUERY: Final = re.compile(r"\A([\w+]+://[^\s?]*\?)\S+\Z")
_PATH: Final = re.compile(r"\A(https?://[^\s/]*/)\S+\Z")
_NAMED_BY_USERS: Final = frozenset(
    {"limits", "rules", "models", "prices", "lanes", "celery", "kafka", "quotas", "weights", "scale", "fallback_models"}
)
"""Tables whose keys are names, such as that of a model, and so say nothing about their values."""
_PUBLIC: Final = frozenset({"rules", "schema", "limits"})
"""Tables in which only a password in an address is a secret."""


def redacted(value: Any, keys: tuple[str, ...] = ()) -> Any:
    """Return a copy in which `REDACTED` replaces each secret. `keys` lead from the top of the file to `value`."""
    if isinstance(value, dict):
        return {key: redacted(member, (*keys, key)) for key, member in value.items()}
    if isinstance(value, list):
        return [redacted(member, keys) for member in value]
    if not isinstance(value, str):
        return value
    text = _USER.sub(f"{REDACTED}@", value)
    fixed = [key for parent, key in zip(("", *keys), keys, strict=False) if parent not in _NAMED_BY_USERS]
    if _PUBLIC.intersection(fixed):
        return text
    if any(_SECRET_KEY.search(key) and not key.endswith("_env") for key in fixed):
        return REDACTED
    # Chat services put the secret of a webhook into its path.
    pattern = _PATH if {"webhook", "command"}.intersection(fixed) else _QUERY
    return pattern.sub(rf"\1{REDACTED}", text)


def restored(value: Any, own: Any, keys: tuple[str, ...] = (), path: str = "") -> Any:
    """Return a copy in which each redacted value is replaced by the one at the same key in `own`.

    Raises:
        InvalidInput: `own` has no such value, or one that differs in more than the secret.
    """
    if isinstance(value, dict):
        table = own if isinstance(own, dict) else {}
        return {
            key: restored(member, table.get(key), (*keys, key), key_path(path, key)) for key, member in value.items()
        }
    if isinstance(value, list):
        items = dict(enumerate(own if isinstance(own, list) else ()))
        return [restored(member, items.get(index), keys, f"{path}[{index}]") for index, member in enumerate(value)]
    if not (isinstance(value, str) and REDACTED in value):
        return value
    if redacted(own, keys) != value:
        raise InvalidInput(path, "it holds a secret, which is never stored; put this key into each node's own file")
    return own
