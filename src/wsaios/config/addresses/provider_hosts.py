"""Recognize the servers of providers and clouds by their addresses."""

import re
from ipaddress import ip_address
from typing import Final, Literal
from urllib.parse import urlsplit

Cloud = Literal["Azure", "Bedrock", "Vertex"]
_CLOUDS: Final[dict[Cloud, re.Pattern[str]]] = {
    "Azure": re.compile(r".+\.(openai|cognitiveservices|services\.ai)\.azure\.(com|us|cn)"),
    "Bedrock": re.compile(r"bedrock-(runtime|mantle)[a-z-]*\.[a-z0-9-]+\.(amazonaws\.com|api\.aws)"),
    "Vertex": re.compile(r"([a-z0-9-]+-)?aiplatform\.([a-z]+\.rep\.)?googleapis\.com"),
}
_PROVIDERS: Final = re.compile(
    r"(.+\.)?(openai\.com|anthropic\.com|googleapis\.com|openrouter\.ai|typesafe\.ai)|aws-external-anthropic\..+\.aws"
)


def cloud_of(base_url: str) -> Cloud | None:
    """Return the cloud whose own model service is at this address. A gateway that a user runs there is none."""
    host = _host(base_url)
    return next((cloud for cloud, pattern in _CLOUDS.items() if pattern.fullmatch(host)), None)


def is_providers_own(base_url: str) -> bool:
    """Return whether a provider or a cloud runs the server at this address."""
    if cloud_of(base_url) is not None or _PROVIDERS.fullmatch(_host(base_url)):
        return True
    # Other providers, such as DeepSeek, offer Anthropic's API under this path.
    return "anthropic" in urlsplit(base_url).path.split("/")


def is_on_own_network(base_url: str) -> bool:
    """Return whether the host is a private IP address, or a name without a dot, such as ``localhost``."""
    host = _host(base_url)
    try:
        return not ip_address(host).is_global
    except ValueError:
        return "." not in host


def _host(base_url: str) -> str:
    try:
        return (urlsplit(base_url).hostname or "").rstrip(".")
    except ValueError:
        return ""
