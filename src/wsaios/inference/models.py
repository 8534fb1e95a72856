"""The catalog of built-in models, looked up by name."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec

from wsaios.inference.weights import MINILM, MINILM_EXTRA, MINILM_WEIGHTS, minilm_folder
from wsaios.kernel.errors import MissingExtra, UnknownModel

BatchedFunction = Callable[[list[dict[str, object]]], list[list[float]]]


class ModelHandler(msgspec.Struct, frozen=True):
    """A model as a batched handler.

    function: takes one dict of arguments per row and returns one result per row, in order; thread-safe.
    argument: the name of the argument that every row must have.
    batch_size: the default number of rows per call.
    lane: the default lane for its calls.
    """

    name: str
    function: BatchedFunction
    argument: str
    batch_size: int
    lane: str


class ModelCatalog:
    """Builds models by name, on demand."""

    def __init__(self, builders: Mapping[str, Callable[[], ModelHandler]]) -> None:
        self._builders = dict(builders)

    def resolve(self, name: str) -> ModelHandler:
        """Load the named model and return its handler.

        Raises:
            UnknownModel: no model has this name; the message lists the known names.
            MissingExtra, ModelUnavailable: the model is not installed or cannot be loaded; the message has the remedy.
        """
        builder = self._builders.get(name)
        if builder is None:
            raise UnknownModel(name, sorted(self._builders))
        return builder()


def resolve(name: str) -> ModelHandler:
    """Load a built-in model and return its handler. Raises the same errors as `ModelCatalog.resolve`."""
    return ModelCatalog({MINILM: _minilm}).resolve(name)


def check_model(name: str) -> None:
    """Raise `UnknownModel` unless a built-in model has this name. The model need not be installed."""
    if name != MINILM:
        raise UnknownModel(name, [MINILM])


def pull(name: str) -> Path:
    """Download the missing files of a model and return its folder. Raises the same errors as `resolve`."""
    check_model(name)
    return minilm_folder(pull=True)


def _minilm() -> ModelHandler:
    try:
        from wsaios.inference.minilm import MiniLm  # noqa: PLC0415  # needs an optional extra
    except ModuleNotFoundError as error:
        what = f"{error.name}, which the model {MINILM} needs,"
        raise MissingExtra(what, MINILM_EXTRA, MINILM_WEIGHTS) from error
    return ModelHandler(name=MINILM, function=MiniLm(minilm_folder()), argument="text", batch_size=32, lane="thread")
