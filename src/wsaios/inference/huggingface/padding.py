"""Pad the tokens of a batch's rows to the same length."""

from collections.abc import Sequence
from typing import Any, Literal, NamedTuple

import numpy as np
import torch


class Padded(NamedTuple):
    """Tokens, and a mask that is 0 for padding. Both are on the CPU, with the shape (n_rows, width)."""

    input_ids: Any
    attention_mask: Any

    def on(self, device: Any) -> dict[str, Any]:
        """Return the keyword arguments for a model on this device."""
        return {name: tensor.to(device) for name, tensor in self._asdict().items()}


def pad(rows: Sequence[list[int]], token: int, *, side: Literal["left", "right"]) -> Padded:
    """Fill each row with `token`, up to the length of the longest."""
    lengths = np.array([len(row) for row in rows])
    is_text = np.arange(lengths.max()) < lengths[:, None]
    if side == "left":
        is_text = is_text[:, ::-1]
    tokens = np.full(is_text.shape, token, dtype=np.int64)
    tokens[is_text] = np.concatenate(rows)
    return Padded(torch.from_numpy(tokens), torch.from_numpy(is_text.astype(np.int64)))
