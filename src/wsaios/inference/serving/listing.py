"""Describe the models that a command can name, without loading one or using the network."""

import time

import msgspec

from wsaios.config.file import Config
from wsaios.config.sections.models import ON_SERVER, ModelConfig, name_on_server
from wsaios.config.sections.prices import all_in_dollars
from wsaios.inference.endpoints.api_key import public_url
from wsaios.inference.endpoints.server import endpoints_of
from wsaios.inference.models import downloaded
from wsaios.inference.serving.pricing import own_price, provider_price
from wsaios.inference.weights import BUILT_IN, pull_command
from wsaios.kernel.costs.prices import PriceList, format_price
from wsaios.kernel.tasks.task import MODEL


class ListedModel(msgspec.Struct, frozen=True):
    """One model.

    Attributes:
        runs_on: Its servers' URLs without their secrets, or the machine that loads it.
        price: Its price and where that came from; None if it has none.
        placements: The device and the dtype of each instance that a running scheduler has loaded.
    """

    name: str
    backend: str
    runs_on: str
    price: str | None = None
    placements: list[str] = []


def list_models(config: Config) -> list[ListedModel]:
    """Return the models of a configuration, followed by the built-in ones."""
    listed = [_listed(name, model, config) for name, model in config.models.items()]
    for name in BUILT_IN:
        if name not in config.models:
            place = "this machine" if name in downloaded() else f"this machine, after `{pull_command(name)}`"
            listed.append(ListedModel(name, "built in", place))
    return listed


def _listed(name: str, model: ModelConfig, config: Config) -> ListedModel:
    endpoints = endpoints_of(name_on_server(name, model.backend), model) if model.backend in ON_SERVER else []
    lanes = [f"lane {lane}" for lane, settings in config.lanes.items() if f"{MODEL}{name}" in settings.handlers]
    runs_on = ", ".join(public_url(endpoint.base_url) for endpoint in endpoints) or ", ".join(lanes) or "this machine"
    if (own := own_price(name, model, config)) is not None:
        price: PriceList | None = own.price_list()
    else:
        price = provider_price(endpoints, model.family) if all_in_dollars(config.own_prices) else None
    described = None if price is None else format_price(price, time.time_ns() // 1000)
    return ListedModel(name, model.backend, runs_on, described)
