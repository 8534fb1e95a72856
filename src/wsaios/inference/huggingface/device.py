"""Set up torch in a worker process."""

import os
import sys
from typing import Any, Final

import torch
import transformers

_MIB: Final = 1 << 20


def set_up(device: str | None, index: int, pool_size: int) -> str:
    """Return the device for instance `index`: the given one, else the GPUs in turn, else its share of the CPU."""
    transformers.logging.set_verbosity_error()
    if not sys.stderr.isatty():
        transformers.logging.disable_progress_bar()
    if "OMP_NUM_THREADS" not in os.environ:
        torch.set_num_threads(max(1, torch.get_num_threads() // pool_size))
    if device is not None:
        return device
    if torch.cuda.is_available():
        return f"cuda:{index % torch.cuda.device_count()}"
    return "mps" if torch.backends.mps.is_available() else "cpu"


def default_dtype(device: str) -> str:
    """Return the type of the weights. Most processors are far slower with 16-bit numbers than with 32."""
    return "float32" if device == "cpu" else "auto"


def max_padding(device: str) -> int:
    """Return roughly how many tokens of padding cost as much as one more pass through a model."""
    return 64 if device == "cpu" else 2048


def size_mib(model: Any) -> int:
    """Return the size of a model's weights, rounded up."""
    return int(-(-sum(tensor.numel() * tensor.element_size() for tensor in model.parameters()) // _MIB))
