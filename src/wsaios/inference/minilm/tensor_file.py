"""Read a model's weights one tensor at a time."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np
from safetensors import safe_open

from wsaios.inference.minilm.encoder import Floats, Ids


class TensorFile(Mapping[str, Floats]):
    """The tensors in a safetensors file. Each read maps the file anew, so that its pages do not stay in the process."""

    def __init__(self, path: Path) -> None:
        self._path = path.absolute()
        with self._open() as file:
            self._names: list[str] = file.keys()

    def __getitem__(self, name: str) -> Floats:
        if name not in self._names:
            raise KeyError(name)
        with self._open() as file:
            tensor: Floats = file.get_tensor(name)
        return tensor

    def __iter__(self) -> Iterator[str]:
        return iter(self._names)

    def __len__(self) -> int:
        return len(self._names)

    def rows(self, name: str, numbers: Ids) -> Floats:
        """Read some rows of a matrix."""
        with self._open() as file:
            matrix = file.get_slice(name)
            return np.concatenate([matrix[number : number + 1] for number in numbers.tolist()])

    def _open(self) -> Any:
        return safe_open(self._path, framework="np")
