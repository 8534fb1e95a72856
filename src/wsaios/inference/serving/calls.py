"""The signature that the layers between a model's handler and its backend share."""

from collections.abc import Awaitable, Callable, Sequence

from wsaios.kernel.ports.model import ModelInput, ModelOutput

Answer = ModelOutput | Exception
Call = Callable[[Sequence[ModelInput]], Awaitable[Sequence[Answer]]]
"""Returns one answer per input, in order."""
