"""Find the price of a model: the user's own, or the one that its provider has published."""

from collections.abc import Sequence

from wsaios.config.file import Config
from wsaios.config.models import EndpointConfig, ModelConfig, name_on_server
from wsaios.config.prices import Price
from wsaios.inference.published_prices import installed, is_public, published_price
from wsaios.kernel.extras import install_command
from wsaios.kernel.prices import PriceList


def own_price(name: str, model: ModelConfig, config: Config) -> Price | None:
    """Return the model's `price`, or else the entry of ``[prices]`` for its name or for its name at the provider."""
    known_as = model.model or name_on_server(name, model.backend)
    return model.price or config.prices.get(name) or config.prices.get(known_as)


def provider_price(endpoints: Sequence[EndpointConfig]) -> PriceList | None:
    """Return the published price if all endpoints have the same, since any of them may answer."""
    found = [published_price(each.base_url, each.model or "") for each in endpoints]
    rates = {None if each is None else each.periods for each in found}
    return found[0] if len(rates) == 1 else None


def why_unpriced(endpoints: Sequence[EndpointConfig]) -> str:
    """Return what keeps a model without a price from getting a published one; empty if there can be none."""
    if not installed() and any(is_public(each.base_url) for each in endpoints):
        return f"providers' published prices need the extra [prices]; run: {install_command('prices')}"
    if provider_price(endpoints) is not None:
        return 'its published price is in US dollars, and is used only if all your prices have currency = "USD"'
    return ""
