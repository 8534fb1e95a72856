"""What is known about a GPU."""

from collections.abc import Iterable

import msgspec


class GpuView(msgspec.Struct, frozen=True):
    """One GPU and its use by all processes of its machine. A figure that the driver does not report is None.

    Attributes:
        index: Its position among the visible GPUs, such as 0 for ``cuda:0``.
        utilization: The share of the last moment in which it was computing, from 0 to 1.
    """

    index: int
    name: str
    uuid: str
    utilization: float | None = None
    memory_used_bytes: int | None = None
    memory_total_bytes: int | None = None


def mean_utilization(gpus: Iterable[GpuView]) -> float | None:
    """Return the mean utilization of the GPUs that report one, or None if none does."""
    shares = [gpu.utilization for gpu in gpus if gpu.utilization is not None]
    return sum(shares) / len(shares) if shares else None
