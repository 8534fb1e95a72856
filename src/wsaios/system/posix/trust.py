"""The certificate authorities that a client trusts."""

import ssl


def with_system_store(context: ssl.SSLContext) -> ssl.SSLContext:
    """Return the context as it is. Here, SSL_CERT_FILE is the usual way to name other authorities."""
    return context
