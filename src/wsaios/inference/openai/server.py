"""The address, key, proxy and certificates of one endpoint, resolved from its settings and the environment."""

import os
import ssl
from typing import Final
from urllib.parse import urlsplit

import msgspec

from wsaios.config.models import EndpointConfig, ModelConfig, check_base_url
from wsaios.inference.openai.api_key import ApiKey
from wsaios.kernel.errors import InvalidInput, ModelUnavailable

URL_VARIABLE: Final = "OPENAI_BASE_URL"
_OPENAI_HOST: Final = "api.openai.com"


class Server(msgspec.Struct, frozen=True):
    """Everything needed to send a request to one endpoint. `tls` is None for plain HTTP."""

    base_url: str
    model: str
    key: ApiKey
    proxy: str | None
    tls: ssl.SSLContext | None

    @property
    def label(self) -> str:
        """The base URL for messages, without its query, which may hold a secret."""
        return str(self.key.redact(self.base_url.partition("?")[0].rstrip("/")))

    def url(self, path: str) -> str:
        """Return the URL of an API path such as ``/embeddings``."""
        base, mark, query = self.base_url.partition("?")
        return f"{base.rstrip('/')}{path}{mark}{query}"


def endpoints_of(name: str, config: ModelConfig) -> list[EndpointConfig]:
    """Return a model's endpoints with its defaults applied. Without a URL, that is OPENAI_BASE_URL, or else OpenAI."""
    default = config.base_url or os.environ.get(URL_VARIABLE) or f"https://{_OPENAI_HOST}/v1"
    return [
        msgspec.structs.replace(
            each, model=each.model or config.model or name, api_key_env=each.api_key_env or config.api_key_env
        )
        for each in config.endpoints or (EndpointConfig(base_url=default),)
    ]


def server_of(name: str, endpoint: EndpointConfig) -> Server:
    """Resolve an endpoint of the model `name`. Uses no network.

    Raises:
        ModelUnavailable: an environment variable is missing or invalid.
    """
    try:
        # Any other source of the URL has been validated already.
        url = urlsplit(check_base_url(URL_VARIABLE, endpoint.base_url))
    except InvalidInput as error:
        raise ModelUnavailable(name, str(error)) from None
    key = ApiKey.from_environment(name, endpoint.api_key_env, required=url.hostname == _OPENAI_HOST)
    tls = _tls(name) if url.scheme == "https" else None
    return Server(endpoint.base_url, endpoint.model or name, key, _proxy(name, url.scheme, url.netloc), tls)


def _proxy(name: str, scheme: str, host: str) -> str | None:
    # aiohttp's `trust_env` would repeat this lookup in a thread for every request, and would also read ~/.netrc.
    from urllib.request import getproxies, proxy_bypass  # noqa: PLC0415  # slow to import

    proxies = getproxies()
    proxy = proxies.get(scheme) or proxies.get("all")
    if not proxy or proxy_bypass(host):
        return None
    proxy = proxy if "://" in proxy else f"http://{proxy}"
    try:
        parts = urlsplit(proxy)
        valid = parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError:
        valid = False
    if not valid:
        variable = f"{scheme.upper() if scheme in proxies else 'ALL'}_PROXY"
        raise ModelUnavailable(name, f"{variable} must be an http or https URL; change it, or add {host} to NO_PROXY")
    return proxy


def _tls(name: str) -> ssl.SSLContext:
    """Trust SSL_CERT_FILE or SSL_CERT_DIR if set, and otherwise certifi's certificates."""
    from httpx import create_ssl_context  # noqa: PLC0415  # slow to import

    try:
        return create_ssl_context()
    except OSError as error:
        raise ModelUnavailable(name, f"cannot load the certificates in SSL_CERT_FILE: {error}") from None
