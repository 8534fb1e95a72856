"""The built-in embedding model as a model class, so that it can answer whole OpenAI requests."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, cast

from wsaios.inference.errors import InvalidRequest
from wsaios.inference.models import resolve
from wsaios.inference.weights import MINILM
from wsaios.kernel.ports.model import ModelInput, ModelOutput

if TYPE_CHECKING:
    from wsaios.inference.minilm import MiniLm


class MiniLmModel:
    """Gives the same vectors as the built-in handler, and also counts tokens."""

    def __init__(self) -> None:
        self._model = cast("MiniLm", resolve(MINILM).function)

    def embed(self, inputs: Sequence[ModelInput]) -> list[ModelOutput | Exception]:
        """Compute a vector for each input."""
        vectors = self._model([{"text": given.text} for given in inputs])
        return [
            ModelOutput(vector, None, len(self._model.token_ids(given.text)))
            if given.params.get("dimensions", len(vector)) == len(vector)
            else InvalidRequest(f"dimensions: the vectors of {MINILM} always have {len(vector)}")
            for given, vector in zip(inputs, vectors, strict=True)
        ]
