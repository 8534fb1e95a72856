"""The address of a broker or a result backend, given in the file or in an environment variable.

An address may hold a password, so no error repeats it.
"""

import os
from typing import Final
from urllib.parse import urlsplit

from wsaios.config.convert import check_variable
from wsaios.kernel.errors import InvalidInput

REDIS: Final = ("redis", "rediss")
AMQP: Final = ("amqp", "amqps")
BROKERS: Final = REDIS + AMQP


def check_address(path: str, url: str, variable: str | None, schemes: tuple[str, ...] = BROKERS) -> None:
    """Validate the key at `path` and its ``_env`` alternative, without reading the environment."""
    if variable is None:
        _check(path, url, schemes)
    elif url:
        raise InvalidInput(path, f"give either this key or {path.rpartition('.')[2]}_env")
    check_variable(f"{path}_env", variable, "the address")


def address_of(path: str, url: str, variable: str | None, schemes: tuple[str, ...] = BROKERS) -> str:
    """Return `url`, or else the address in `variable`. Raises `InvalidInput` if that is not set or is invalid."""
    if variable is None:
        return url
    found = os.environ.get(variable, "").strip()
    if not found:
        raise InvalidInput(f"{path}_env", f"the environment variable {variable} is not set")
    _check(f"{path}_env", found, schemes, f"the environment variable {variable} ")
    return found


def _check(path: str, url: str, schemes: tuple[str, ...], subject: str = "") -> None:
    try:
        parts = urlsplit(url)
        valid = parts.scheme in schemes and bool(parts.hostname) and parts.port != 0
        # Celery would read a part of such a password as a host, and name it in its errors.
        valid = valid and ";" not in url and url.count("@") == parts.netloc.count("@")
    except ValueError:
        valid = False
    if not valid:
        other = " or amqp://USER:PASSWORD@127.0.0.1:5672/VHOST" if "amqp" in schemes else ""
        hint = "; percent-encode punctuation in the password" if "@" in url else ""
        raise InvalidInput(path, f"{subject}must be an address such as redis://127.0.0.1:6379/0{other}{hint}")
