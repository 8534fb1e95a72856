"""The address of a broker or a result backend, given in the file or in an environment variable.

An address may hold a password, so no error repeats it.
"""

import os
from typing import Final

from wsaios.config.addresses.broker_address import AMQP, FILE_OPTIONS, Address, parse_address
from wsaios.config.addresses.broker_address import REDIS as REDIS  # noqa: PLC0414
from wsaios.config.convert import check_variable
from wsaios.kernel.errors import InvalidInput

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
        _check_files(path, _check(path, url, schemes))
        return url
    address = os.environ.get(variable, "").strip()
    if not address:
        raise InvalidInput(f"{path}_env", f"the environment variable {variable} is not set")
    _check_files(f"{path}_env", _check(f"{path}_env", address, schemes, f"the environment variable {variable} "))
    return address


def _check(path: str, url: str, schemes: tuple[str, ...], subject: str = "") -> Address:
    try:
        return parse_address(url, schemes)
    except ValueError as error:
        raise InvalidInput(path, f"{subject}{error}") from None


def _check_files(path: str, address: Address) -> None:
    for name in FILE_OPTIONS:
        if name in address.options and not os.access(address.options[name], os.R_OK):
            raise InvalidInput(path, f"cannot read {address.options[name]}, which the option {name} names")
