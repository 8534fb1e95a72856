"""Identify a caller by the SPIFFE ID in the client certificate that TLS has verified."""

import time
from collections.abc import Mapping
from functools import lru_cache

from wsaios.config.sections.access import SPIFFE_ID, Workload
from wsaios.kernel.errors import MissingExtra, Unauthenticated
from wsaios.server.access.identity import Identity, role_of

try:
    from cryptography import x509
except ModuleNotFoundError as error:
    raise MissingExtra("cryptography, which [access.spiffe] needs,", "server") from error


def identity_of(certificate: str, workloads: Mapping[str, Workload]) -> Identity:
    """Return the identity of a PEM certificate: that of its ID, or else of the longest ``/*`` entry above it.

    Raises:
        Unauthenticated: it has expired since the connection was opened, or has no ID that `workloads` covers.
    """
    name, expires_s = _read(certificate)
    if time.time() > expires_s:
        raise Unauthenticated("the client certificate has expired; connect again with a new one")
    parts = name.split("/")
    for entry in (name, *("/".join([*parts[:end], "*"]) for end in range(len(parts) - 1, 2, -1))):
        if entry in workloads:
            return Identity(name, workloads[entry].tenant, role_of(workloads[entry].role))
    raise Unauthenticated(f"{name} is not listed in [access.spiffe]")


@lru_cache(maxsize=1024)
def _read(certificate: str) -> tuple[str, float]:
    """Return the SPIFFE ID and the time of expiry."""
    try:
        parsed = x509.load_pem_x509_certificate(certificate.encode())
        names = parsed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        uris = names.get_values_for_type(x509.UniformResourceIdentifier)
    except ValueError, x509.ExtensionNotFound:
        uris = []
    if len(uris) != 1 or not SPIFFE_ID.fullmatch(uris[0]):
        raise Unauthenticated("the client certificate must have exactly one URI name, a SPIFFE ID; or send an API key")
    return uris[0], parsed.not_valid_after_utc.timestamp()
