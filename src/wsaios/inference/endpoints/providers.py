"""The defaults of each backend that calls a server."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from wsaios.config.sections.models import ANTHROPIC, OPENAI, SYSTEM_ONE


class Provider(NamedTuple):
    """Where a backend finds its server and its key.

    Attributes:
        host: The provider's own server. It is the default, and the only one for which a key is required.
        url_variable, key_variable: The environment variables for the base URL and the key.
        key_header: The header that carries the key.
        headers: Further headers that every request needs.
    """

    host: str
    url_variable: str
    key_variable: str
    key_header: str
    headers: Mapping[str, str]


PROVIDERS: Final = {
    OPENAI: Provider("api.openai.com", "OPENAI_BASE_URL", "OPENAI_API_KEY", "authorization", {}),
    ANTHROPIC: Provider(
        "api.anthropic.com", "ANTHROPIC_BASE_URL", "ANTHROPIC_API_KEY", "x-api-key", {"anthropic-version": "2023-06-01"}
    ),
    SYSTEM_ONE: Provider("api.typesafe.ai", "SYSTEM_ONE_BASE_URL", "SYSTEM_ONE_API_KEY", "authorization", {}),
}
