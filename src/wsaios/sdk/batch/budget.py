"""The options of a ``batch run`` that concern tokens and cost: the price, the rate limits and the caps."""

import re
from collections.abc import Iterable
from typing import Any, Final

import msgspec

from wsaios.config.prices import Price
from wsaios.engines.invoke.handlers import Handler
from wsaios.inference.serving.registry import Models
from wsaios.kernel.batch_definition import Stop
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.usage import BILLION, Spend, format_cost
from wsaios.kernel.views import amount
from wsaios.scheduler.core.dispatch.caps import UNCOUNTED
from wsaios.scheduler.planning.calls import check_integer, seconds

_MAX_RATE: Final = 1e10
_KINDS: Final = ("input", "output", "cached_input", "cache_write")
_CURRENCY: Final = re.compile(r"(?!nan|inf)[a-z]{3}", re.IGNORECASE)


class Budget(msgspec.Struct, frozen=True, kw_only=True):
    """The values of ``--price``, ``--rpm``, ``--tpm``, ``--max-cost`` and ``--token-budget``.

    None of them is part of the batch key. The caps apply to the whole batch, including its earlier runs.
    `tokens_flag` is the name under which `max_tokens` was given.
    """

    price: str | None = None
    requests_per_minute: float | None = None
    tokens_per_minute: float | None = None
    max_cost: float | None = None
    max_tokens: int | None = None
    tokens_flag: str = "--token-budget"

    def model_settings(self) -> dict[str, Any]:
        """Return the settings of ``--model`` that the options replace. Raises `InvalidInput`, naming the option."""
        settings: dict[str, Any] = {} if self.price is None else {"price": parse_price("--price", self.price)}
        if self.requests_per_minute is not None:
            settings["requests_per_minute"] = seconds("--rpm", self.requests_per_minute, 0.01, _MAX_RATE, what="number")
        if self.tokens_per_minute is not None:
            settings["tokens_per_minute"] = seconds("--tpm", self.tokens_per_minute, 1, _MAX_RATE, what="number")
        return settings

    def check(self, model: str | None, models: Models, handlers: Iterable[Handler]) -> None:
        """Raise `InvalidInput` for an option that is out of range, or that could have no effect on this run."""
        for flag, value in (
            ("--price", self.price),
            ("--rpm", self.requests_per_minute),
            ("--tpm", self.tokens_per_minute),
        ):
            if value is not None and model not in models.served:
                raise InvalidInput(flag, "applies only to a --model that is not built in; to limit calls, use --rate")
        if self.max_tokens is not None:
            check_integer(self.tokens_flag, self.max_tokens, 1, 10**15)
            if not any(handler.context is not None for handler in handlers):
                hint = "use --model, or call context.used(input_tokens=…, output_tokens=…) in the handler"
                raise InvalidInput(self.tokens_flag, f"nothing in this run reports tokens; {hint}")
        if self.max_cost is not None:
            seconds("--max-cost", self.max_cost, 1 / BILLION, 1e9, what="number")
            if not models.served:
                raise InvalidInput("--max-cost", "needs a model with a price; for a handler, use --token-budget")
            for name, served in models.served.items():
                if served.price is None:
                    how = "give --price INPUT,OUTPUT per million tokens, or " if name == model else ""
                    why = f" ({why})" if (why := models.why_unpriced(name)) else ""
                    raise InvalidInput("--max-cost", f"{name} has no price{why}; {how}set its price in wsaios.toml")

    def caps(self) -> dict[str, object]:
        """Return the caps as options of the batch."""
        return {"max_cost": self.max_cost, "token_budget": self.max_tokens}

    def explain(self, stop: Stop, spent: Spend) -> Stop:
        """Return a stop at a cap in the terms of the command's options, and any other stop as it is."""
        if stop == UNCOUNTED:
            message = f"the model reports no token counts, so --max-cost and {self.tokens_flag} cannot work"
        elif stop.reason != "cap":
            return stop
        elif self.max_tokens is not None and spent.tokens >= self.max_tokens:
            used = amount(spent.tokens, "token")
            message = f"the batch has used {used}, which reaches {self.tokens_flag} {self.max_tokens}"
        else:
            message = f"the batch has cost {format_cost(spent.view().cost)}, which reaches --max-cost {self.max_cost:g}"
        return Stop(stop.reason, message)


def parse_price(flag: str, text: str) -> Price:
    """Return the price that an option gives. Raises `InvalidInput`."""
    parts = [each.strip() for each in text.split(",")]
    given: dict[str, object] = {"currency": parts.pop().upper()} if _CURRENCY.fullmatch(parts[-1]) else {}
    try:
        kinds = _KINDS[: max(len(parts), 2)]
        return msgspec.convert(given | dict(zip(kinds, map(float, parts), strict=True)), Price)
    except (ValueError, msgspec.ValidationError):
        form = "INPUT,OUTPUT[,CACHED[,CACHE_WRITE]][,CURRENCY] per million tokens, such as 0.15,0.60,0.075,USD"
        raise InvalidInput(flag, f"must be {form}, not {text!r:.80}") from None
