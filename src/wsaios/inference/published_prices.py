"""Providers' published prices, from the data that is bundled with genai-prices. Nothing is downloaded."""

import re
from datetime import UTC, date, datetime, time
from functools import lru_cache
from importlib.util import find_spec
from itertools import product
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

from wsaios.kernel.prices import PriceList, PricePeriod, Rates
from wsaios.kernel.usage import USD

if TYPE_CHECKING:
    from genai_prices.types import ModelInfo, ModelPrice

_PUBLIC_HOST: Final = re.compile(r".+\.(?!(?:local|localhost|internal|svc|test)$)[a-z]+")
_EPOCH: Final = date(1970, 1, 1)
_TIER_NAMES: Final = ({"service_tier"}, {"speed"}, {"processing"})
"""The conditions of the price variants that count as service tiers. ``fast`` is a speed, and ``batch`` a processing."""


def installed() -> bool:
    """Return whether the extra ``prices`` is installed."""
    return find_spec("genai_prices") is not None


def is_public(base_url: str) -> bool:
    """Return whether a URL has a host name that a provider could have."""
    try:
        return _PUBLIC_HOST.fullmatch(urlsplit(base_url).hostname or "") is not None
    except ValueError:
        return False


@lru_cache(maxsize=1024)
def published_price(base_url: str, model: str) -> PriceList | None:
    """Return a model's price at the provider whose API is at `base_url`; None if either is unknown."""
    # Loading the data takes 0.4 s, which a server on a private network should not cost.
    if not is_public(base_url) or not installed():
        return None
    from genai_prices import __version__  # noqa: PLC0415
    from genai_prices.data import providers  # noqa: PLC0415

    url = urlsplit(base_url)
    origin = f"https://{url.hostname}"
    provider = next((provider for provider in providers if _is_at(provider.api_pattern, origin, url.path)), None)
    info = None if provider is None else provider.find_model(model, all_providers=providers)
    if provider is None or info is None:
        return None
    periods = _periods(info, own=any(info is listed for listed in provider.models))
    if not all(period.rates for period in periods):
        return None
    return PriceList(periods, USD, f"genai-prices {__version__} for {provider.name}'s {info.id}")


def _is_at(pattern: str, origin: str, path: str) -> bool:
    """Return whether a provider's pattern covers the whole host, so that api.openai.com.example.org is not OpenAI."""
    match = re.match(pattern, origin + path)
    return match is not None and "." not in origin[match.end() :]


def _periods(info: "ModelInfo", *, own: bool) -> tuple[PricePeriod, ...]:
    """Ask for the model's prices at each moment from today on at which they may change.

    The service tiers of a model apply only at its `own` provider, and not at one that resells it.
    """
    variants = (info.price_variants or []) if own else []
    conditional = info.prices if isinstance(info.prices, list) else []
    constraints: list[Any] = [price.constraint for price in conditional] + [variant.constraint for variant in variants]
    today = datetime.now(UTC).date()
    days = sorted(
        {today, *(max(today, constraint.start_date) for constraint in constraints if hasattr(constraint, "start_date"))}
    )
    windows = [
        (constraint.start_time, constraint.end_time) for constraint in constraints if hasattr(constraint, "start_time")
    ]
    times = sorted({time(), *(_utc(boundary, today) for window in windows for boundary in window)})
    tiers = {"": None} | {
        str(tier): variant.when
        for variant in variants
        if variant.when.keys() in _TIER_NAMES
        for tier in variant.when.values()
    }
    return tuple(
        PricePeriod(
            _rates(info.get_prices(datetime.combine(day, at, UTC), tiers[tier])),
            0 if day == today else (day - _EPOCH).days,
            ((at.hour * 60 + at.minute) * 60 + at.second) * 1_000_000,
            tier,
        )
        for day, at, tier in product(days, times, sorted(tiers))
    )


def _utc(at: time, day: date) -> time:
    return datetime.combine(day, at, at.tzinfo or UTC).astimezone(UTC).time()


def _rates(prices: "ModelPrice") -> tuple[Rates, ...]:
    """Return the rates for each length of input; none for a model that is billed by something other than tokens."""
    given = {key: value for key, value in vars(prices).items() if value is not None and not key.startswith("_")}
    if given and "input_mtok" not in given:
        return ()
    starts = sorted({0, *(tier.start for value in given.values() for tier in getattr(value, "tiers", ()))})
    all_rates = []
    for start in starts:
        rate = {key: _rate_above(value, start) for key, value in given.items()}
        read = rate.get("input_mtok", 0.0)
        written = rate.get("output_mtok", 0.0)
        all_rates.append(
            Rates(
                input=read,
                output=written,
                cached_input=rate.get("cache_read_mtok", read),
                cache_write=rate.get("cache_write_mtok", read),
                reasoning=rate.get("output_reasoning_mtok", written),
                requests=rate.get("requests_kcount", 0.0) * 1000,
                above_tokens=start,
                long_cache_write=rate.get("cache_write_1h_mtok"),
            )
        )
    return tuple(all_rates)


def _rate_above(value: Any, input_tokens: int) -> float:
    if not hasattr(value, "tiers"):
        return float(value)
    return float(next((tier.price for tier in reversed(value.tiers) if tier.start <= input_tokens), value.base))
