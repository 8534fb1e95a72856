"""The prices that a user gives: a model's `price`, the ``[prices]`` table and a batch's `price`."""

from collections.abc import Iterable
from typing import Annotated

import msgspec

from wsaios.kernel.costs.prices import PriceList, PricePeriod, Rates
from wsaios.kernel.costs.usage import USD
from wsaios.kernel.errors import InvalidInput

_PerMillion = Annotated[float, msgspec.Meta(ge=0, le=1e6)]


class Price(msgspec.Struct, frozen=True):
    """The price of a million tokens of each kind.

    Attributes:
        input: For the tokens of the prompt.
        output: For the tokens of the answer.
        cached_input: For input that is read from the provider's prompt cache. By default `input`.
        cache_write: For input that is written to that cache. By default `input`, or a quarter more for GPT-5.6 and
            later, which always charge that.
        long_cache_write: For input that is written there for an hour or longer. By default twice `input` for Claude,
            2.5 times `input` for GPT-5.6 and later, and otherwise `cache_write`.
        reasoning: For the model's thinking. By default `output`.
        currency: A code such as ``USD``. All prices must be in one currency.
    """

    input: _PerMillion
    output: _PerMillion = 0.0
    cached_input: _PerMillion | None = None
    cache_write: _PerMillion | None = None
    reasoning: _PerMillion | None = None
    currency: Annotated[str, msgspec.Meta(pattern=r"^[A-Z]{3}\Z")] | None = None
    # Unset, it stays out of the digest by which a command compares its configuration with that of the last release.
    long_cache_write: _PerMillion | msgspec.UnsetType = msgspec.UNSET

    @property
    def free(self) -> bool:
        """Whether all tokens cost nothing, which is the same in every currency."""
        return not any((self.input, self.output, self.cached_input, self.cache_write, self.reasoning))

    def price_list(self) -> PriceList:
        """Return the price in the form that the scheduler uses."""
        rates = Rates(
            self.input,
            self.output,
            self.input if self.cached_input is None else self.cached_input,
            self.input if self.cache_write is None else self.cache_write,
            self.output if self.reasoning is None else self.reasoning,
            long_cache_write=None if self.long_cache_write is msgspec.UNSET else self.long_cache_write,
        )
        return PriceList((PricePeriod((rates,)),), self.currency)


def check_one_currency(field: str, prices: Iterable[Price | None]) -> None:
    """Raise `InvalidInput` if the prices declare different currencies."""
    currencies = sorted({price.currency for price in prices if price is not None and price.currency and not price.free})
    if len(currencies) > 1:
        raise InvalidInput(
            field, f"costs are added up, so all prices need one currency, not {' and '.join(currencies)}"
        )


def all_in_dollars(prices: Iterable[Price | PriceList | None]) -> bool:
    """Return whether costs at these prices may be added to costs in US dollars."""
    return all(price is None or price.free or price.currency == USD for price in prices)
