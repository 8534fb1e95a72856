"""A built-in embedding model as a model class, so that it can answer whole OpenAI requests."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from wsaios.config.sections.models import ModelConfig
from wsaios.inference.backend import Instance, Revision
from wsaios.inference.custom import CustomModel
from wsaios.inference.custom_backend import CustomBackend
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.models import open_model
from wsaios.inference.weights import BUILT_IN, MINILM
from wsaios.kernel.batches.batch_definition import EXAMPLES
from wsaios.kernel.ports.model import ModelInput, ModelOutput

_REVISION: Final = "93d55583ec4c572c8a2df2c035b9b600f72fdf9ceb65839be815cc8c7fde87f1"
"""Ledgers store answers under this, the digest of this file in release 0.7.0. Change it only if the vectors change."""


class MiniLmModel:
    """Gives the same vectors and labels as the built-in handler, and also counts tokens."""

    def __init__(self, name: str = MINILM) -> None:
        self._model = open_model(name)
        self._model.load()

    def embed(self, inputs: Sequence[ModelInput]) -> list[ModelOutput | Exception]:
        """Compute a vector for each input, or a label for one that has labels."""
        model = self._model
        rows: list[dict[str, object]] = [
            {"text": given.text, "schema": given.schema, EXAMPLES: given.examples, "params": given.params}
            for given in inputs
        ]
        return [
            replace(output, input_tokens=model.count_tokens(row))
            if given.params.get("dimensions", model.dimensions) == model.dimensions
            else InvalidRequest(f"dimensions: the vectors of {model.name} always have {model.dimensions}")
            for given, row, output in zip(inputs, rows, model.answer(rows), strict=True)
        ]


class BuiltInBackend(CustomBackend):
    """The backend of `MiniLmModel`. Unlike a user's class, it keeps its answers when its source changes."""

    chooses_labels = True

    def __init__(self, name: str, config: ModelConfig, folder: Path, source: object = None) -> None:
        super().__init__(name, config, folder, source)
        self.earlier_layers = len(BUILT_IN[name].earlier_layers) if name in BUILT_IN else 0

    async def create(self, _index: int) -> Instance:
        """Return an instance of the built-in model that has this backend's name."""
        config = replace(self._config, options={"name": self._name})
        return CustomModel(self._name, config, MiniLmModel, config.running or 1)

    def revision(self) -> Revision:
        """Return the fixed revision."""
        return "source", [_REVISION]

    def local_identity(self, folder: Path) -> list[object]:  # noqa: ARG002  # it reads no file
        """Return the model's name and the fixed revision, in the form that `CustomBackend` has."""
        return [self._name, _REVISION, None]
