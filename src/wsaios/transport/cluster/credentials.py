"""The user, password and certificates for etcd. They come from the environment, which clients have too."""

import os
import ssl
from collections.abc import Sequence
from typing import Final, NamedTuple

from wsaios.bootstrap.certificates import renewing_context
from wsaios.kernel.errors import InvalidInput

_USER: Final = "WSAIOS_ETCD_USER"
_PASSWORD: Final = "WSAIOS_ETCD_PASSWORD"  # noqa: S105  # the variable's name
_AUTHORITY: Final = "WSAIOS_ETCD_CACERT"
_CERTIFICATE: Final = "WSAIOS_ETCD_CERT"
_KEY: Final = "WSAIOS_ETCD_KEY"


class Credentials(NamedTuple):
    """`login` is the body of etcd's request to authenticate, or None without a user."""

    tls: ssl.SSLContext
    login: dict[str, str] | None


def read_credentials(urls: Sequence[str]) -> Credentials:
    """Read the environment. Raises `InvalidInput` if a variable is missing or a file cannot be used."""
    user = os.environ.get(_USER, "")
    password = os.environ.get(_PASSWORD, "")
    if bool(user) != bool(password):
        raise InvalidInput(_PASSWORD if user else _USER, f"set both {_USER} and {_PASSWORD}, or neither")
    # Loading the system's certificates takes tens of milliseconds.
    secure = any(url.lower().startswith("https") for url in urls)
    files = [os.environ.get(name) for name in (_AUTHORITY, _CERTIFICATE, _KEY)]
    tls = renewing_context(files, _tls) if secure else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    return Credentials(tls, {"name": user, "password": password} if user else None)


def _tls() -> ssl.SSLContext:
    try:
        tls = ssl.create_default_context(cafile=os.environ.get(_AUTHORITY) or None)
    except OSError as error:
        raise InvalidInput(_AUTHORITY, f"cannot load the certificates: {error}") from None
    if certificate := os.environ.get(_CERTIFICATE):
        try:
            # Without a password, OpenSSL would prompt for that of an encrypted key.
            tls.load_cert_chain(certificate, os.environ.get(_KEY) or None, password="")
        except OSError as error:
            reason = f"cannot load the certificate, or the unencrypted key in {_KEY}: {error}"
            raise InvalidInput(_CERTIFICATE, reason) from None
    return tls
