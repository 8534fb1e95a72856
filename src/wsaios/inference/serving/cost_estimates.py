"""Estimate what a batch costs in each way of running it: online, as a provider's batch, and with a cheap model."""

from typing import Any, Final, Literal, NamedTuple

import msgspec

from wsaios.definitions.model_inputs import estimate_tokens
from wsaios.inference.formats.requests import outputs_of
from wsaios.inference.serving.sent_requests import SentRequests
from wsaios.inference.weights import BUILT_IN
from wsaios.kernel.costs.prices import BATCH_TIER, PriceList
from wsaios.kernel.ports.model import ModelInput

ASSUMED_AVOIDED: Final = 0.5
"""The share of the rows that a cheap model is assumed to answer. Only a run can show the real one."""
Way = Literal["online", "provider_batch", "cheap_model", "cheap_model_and_provider_batch"]


class WayEstimate(msgspec.Struct, frozen=True):
    """The cost of one way of running a batch.

    Attributes:
        input_cost: None if this way is not possible, or a price is missing; `note` then says which.
        max_output_cost: What the longest allowed answers would cost; also None if their length has no limit.
        note: What the estimate assumes, or why there is none.
    """

    way: Way
    input_cost: float | None
    max_output_cost: float | None
    note: str = ""


class Preview(msgspec.Struct, frozen=True):
    """What a batch would send to its model.

    Attributes:
        first: The `messages` and `params` of the first rows, as they are sent. A request for vectors also has `input`,
            which is sent in place of its `messages`.
        estimated_input_tokens: An estimate from the number of characters in all rows.
        max_output_tokens: The sum of the rows' token limits; None if there is no limit.
        estimated_input_cost, max_output_cost: What those tokens cost; None without a price, or without a limit.
        price: That price, and where it came from.
        reused: The rows that the ledger has answers for. The tokens and costs leave them out.
        attachments: The number of images and documents, whose tokens and cost the estimates leave out.
        ways: The cost of running the batch online, as a provider's batch, and with its cheap model.
        fold_rows: The examples about which the option `folds` would ask the model. The tokens and costs include them.
        unrecognised_pages: The pages that the option ``ocr`` has yet to recognise, and that the estimates leave out.
        parts: With the option ``split``, the number of the rows' parts. `first` and `reused` then refer to parts.
    """

    rows: int
    first: list[dict[str, Any]]
    estimated_input_tokens: int
    max_output_tokens: int | None
    estimated_input_cost: float | None = None
    max_output_cost: float | None = None
    price: str | None = None
    reused: int = 0
    attachments: int = 0
    ways: list[WayEstimate] = []
    fold_rows: int = 0
    unrecognised_pages: int = 0
    parts: int | None = None


class Candidate(NamedTuple):
    """A model's name and price, and whether its rows can go to a provider's batch API. See also `ModelSpec`."""

    name: str
    price: PriceList | None
    batch_api: bool
    chat_model: str = ""


class _Cost(NamedTuple):
    """The cost of the input and of the longest answers, in millionths."""

    input: float = 0.0
    output: float = 0.0

    def plus(self, other: _Cost, times: float = 1.0) -> _Cost:
        return _Cost(self.input + other.input * times, self.output + other.output * times)


class CostEstimator:
    """Adds up the requests of a batch.

    Attributes:
        input_tokens: An estimate from the number of characters.
        max_output_tokens: The sum of the requests' token limits; None if one has no limit.
    """

    def __init__(self, model: Candidate, cheap: Candidate | None, now_us: int) -> None:
        self._model = model
        self._cheap = cheap
        self._now_us = now_us
        self._costs: dict[tuple[str, bool], _Cost] = {}
        self._sent = [(priced, SentRequests(priced.chat_model)) for priced in (model, cheap) if priced is not None]
        self.input_tokens = self._cached_tokens = 0
        self.max_output_tokens: int | None = 0

    def add(self, given: ModelInput) -> None:
        """Count one request."""
        read = estimate_tokens(given)
        limit = given.params.get("max_completion_tokens", given.params.get("max_tokens"))
        outputs = 1 if given.request is None else outputs_of(given.request)
        written = limit * outputs if isinstance(limit, int) and limit > 0 else 0
        self.input_tokens += read
        if self.max_output_tokens is not None:
            self.max_output_tokens = self.max_output_tokens + written if written else None
        asked_tier = str(given.params.get("service_tier") or "")
        online_tier = "" if asked_tier == BATCH_TIER else asked_tier
        for model, requests in self._sent:
            name = model.name
            price = model.price
            (cached, stored) = requests.cache_use(given)
            self._cached_tokens += cached if model is self._model else 0
            if price is None:
                continue
            for batched, tier in ((False, online_tier), (True, BATCH_TIER)):
                rates = price.rates(self._now_us, read, tier)
                for_input = (
                    (read - cached - stored) * rates.input + cached * rates.cached_input + stored * rates.cache_write
                )
                cost = _Cost(for_input + rates.requests, written * rates.output)
                before = self._costs.get((name, batched), _Cost())
                self._costs[name, batched] = before.plus(cost, 0.5 if price.is_halved(tier) else 1.0)

    def ways(self) -> list[WayEstimate]:
        """Return the estimates, starting with that for online calls."""
        without_cheap = [self._alone("online", batched=False), self._alone("provider_batch", batched=True)]
        if self._cheap is None:
            return [*without_cheap, WayEstimate("cheap_model", None, None, "no cheap model is named")]
        both = self._with_cheap("cheap_model_and_provider_batch", self._cheap, batched=True)
        return [*without_cheap, self._with_cheap("cheap_model", self._cheap, batched=False), both]

    def _alone(self, way: Way, *, batched: bool) -> WayEstimate:
        if reason := self._why_not(batched=batched):
            return WayEstimate(way, None, None, reason)
        cached = (
            f"if about {self._cached_tokens:,} input tokens come from the prompt cache" if self._cached_tokens else ""
        )
        note = "within 24 hours, if the provider has a batch API" if batched else cached
        return self._estimate(way, self._cost(self._model, batched=batched), note)

    def _with_cheap(self, way: Way, cheap: Candidate, *, batched: bool) -> WayEstimate:
        is_known = cheap.price or cheap.name in BUILT_IN
        if reason := self._why_not(batched=batched) or ("" if is_known else f"{cheap.name} has no price"):
            return WayEstimate(way, None, None, reason)
        first = self._cost(cheap, batched=batched and cheap.batch_api)
        second = self._cost(self._model, batched=batched)
        note = f"if {cheap.name} answers {ASSUMED_AVOIDED:.0%} of the rows"
        if sum(second) and cheap.price:
            ratio = sum(first) / sum(second)
            note += f"; it pays for itself above {ratio:.0%}" if ratio < 1 else "; it cannot pay for itself"
        return self._estimate(way, first.plus(second, 1 - ASSUMED_AVOIDED), note)

    def _why_not(self, *, batched: bool) -> str:
        if batched and not self._model.batch_api:
            return f"{self._model.name} has no batch API"
        return "" if self._model.price else f"{self._model.name} has no price"

    def _cost(self, model: Candidate, *, batched: bool) -> _Cost:
        return self._costs.get((model.name, batched), _Cost())

    def _estimate(self, way: Way, cost: _Cost, note: str) -> WayEstimate:
        most = None if self.max_output_tokens is None else round(cost.output / 1e6, 9)
        return WayEstimate(way, round(cost.input / 1e6, 9), most, note)
