"""Count the tokens and cost of each row of one call of a model's handler."""

from collections.abc import Sequence
from typing import Final

from wsaios.config.models import Price
from wsaios.engines.invoke.usage import Metered
from wsaios.inference.formats.endings import may_be_incomplete
from wsaios.kernel.codec.text import storable
from wsaios.kernel.ports.model import ModelInput, ModelOutput, UnusableAnswer
from wsaios.kernel.usage import NOTHING, Spend

_MAX_TOKENS: Final = 10**9
_REASON_CHARS: Final = 64


class Meter:
    """Sums the answers that each row was given. A row may be asked for several times, or not at all."""

    def __init__(self, rows: int, price: Price | None) -> None:
        self._spent = [NOTHING] * rows
        self._price = price

    def count(self, inputs: Sequence[ModelInput], outputs: Sequence[ModelOutput | Exception]) -> None:
        """Record what the model returned. Of errors, only an unusable answer with known token counts was paid for."""
        for given, output in zip(inputs, outputs, strict=False):
            answer = output.paid if isinstance(output, UnusableAnswer) else output
            if isinstance(answer, ModelOutput):
                self._spent[given.row] += spend_of(answer, self._price)

    def metered(self, row: int, output: object, result: object) -> object:
        """Return a row's `result` with its usage. `output` is the final answer, which may come from a cache."""
        spend = self._spent[row]
        if isinstance(output, ModelOutput) and output.finish_reason is not None:
            spend += Spend(truncated=int(may_be_incomplete(output)), finish_reason=_reason(output))
        return result if spend is NOTHING else Metered(result, spend)

    def amounts(self, input_tokens: int, output_tokens: int) -> dict[str, float]:
        """Return token counts and their cost as keywords for `Context.used`."""
        cost = {} if self._price is None else {"cost": self._price.nanocost(input_tokens, output_tokens) / 1e9}
        return {"input_tokens": input_tokens, "output_tokens": output_tokens, **cost}


def spend_of(answer: ModelOutput, price: Price | None) -> Spend:
    """Return the tokens, the cost and the finish reason of an answer."""
    read, written = _count(answer.input_tokens), _count(answer.output_tokens)
    known = answer.input_tokens is not None or answer.output_tokens is not None
    cost = price.nanocost(read, written) if price is not None and known else None
    return Spend(1, read, written, read + written, cost or 0, int(cost is None), 0, _reason(answer))


def tokens_of(answer: ModelOutput) -> int:
    """Return the input and output tokens of an answer together; 0 if the model does not say."""
    return _count(answer.input_tokens) + _count(answer.output_tokens)


def _count(tokens: int | None) -> int:
    """Return a count that is safe to store and to sum, whatever a server or a user's class reported."""
    try:
        return min(max(int(tokens or 0), 0), _MAX_TOKENS)
    except (TypeError, ValueError, OverflowError):
        return 0


def _reason(answer: ModelOutput) -> str | None:
    return None if answer.finish_reason is None else storable(str(answer.finish_reason)[:_REASON_CHARS])
