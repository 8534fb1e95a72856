"""A stand-in for the `pynvml` module, on a machine with some GPUs."""

# ruff: noqa: N802  # the names are NVML's

import os
import sys
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

GIB = 1 << 30
MIG = "MIG-7777"


class NVMLError(Exception):
    pass


class FakeNvml:
    """GPU number N has the UUID ``GPU-aNNN``, is busy for (N + 1) tenths of the time, and uses N + 1 of 80 GiB."""

    NVMLError = NVMLError
    nvmlMemory_v2 = 2  # noqa: N815

    def __init__(self, count: int) -> None:
        self.uuids = [f"GPU-a{number}{number}{number}" for number in range(count)]
        self.denied: set[str] = set()
        self.answers = threading.Event()
        self.answers.set()
        self.inits = 0

    def nvmlInit(self) -> None:
        self.inits += 1
        if not self.uuids:
            raise NVMLError("NVML Shared Library Not Found")

    def nvmlDeviceGetCount(self) -> int:
        return len(self.uuids)

    def nvmlDeviceGetHandleByIndex(self, index: int) -> str:
        return self.nvmlDeviceGetHandleByUUID(self.uuids[index])

    def nvmlDeviceGetHandleByUUID(self, uuid: str) -> str:
        if uuid in self.denied or uuid not in {*self.uuids, MIG}:
            raise NVMLError("Not Found")
        return uuid

    def nvmlDeviceGetName(self, _: str) -> str:
        return "NVIDIA H100"

    def nvmlDeviceGetUUID(self, handle: str) -> str:
        return handle

    def nvmlDeviceGetUtilizationRates(self, handle: str) -> SimpleNamespace:
        self.answers.wait()
        if handle == MIG:
            raise NVMLError("Not Supported")
        return SimpleNamespace(gpu=10 * (self.uuids.index(handle) + 1))

    def nvmlDeviceGetMemoryInfo(self, handle: str, version: int) -> SimpleNamespace:
        assert version == self.nvmlMemory_v2
        if handle == MIG:
            return SimpleNamespace(used=0, total=10 * GIB)
        return SimpleNamespace(used=(self.uuids.index(handle) + 1) * GIB, total=80 * GIB)


def install(monkeypatch: pytest.MonkeyPatch, count: int, visible: str | None = None) -> FakeNvml:
    """Give this process `count` GPUs, with `visible` as its ``CUDA_VISIBLE_DEVICES``."""
    nvml = FakeNvml(count)
    monkeypatch.setitem(sys.modules, "pynvml", nvml)
    if visible is None:
        monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    else:
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", visible)
    return nvml


def environment(folder: Path, count: int, visible: str) -> dict[str, str]:
    """Return the variables that give another process `count` GPUs. Its `pynvml` is written into `folder`."""
    driver = folder / "driver"
    driver.mkdir()
    module = f"import sys\nfrom tests.doubles.nvml import FakeNvml\nsys.modules['pynvml'] = FakeNvml({count})\n"
    (driver / "pynvml.py").write_text(module)
    root = Path(__file__).parents[2]
    return {"CUDA_VISIBLE_DEVICES": visible, "PYTHONPATH": f"{driver}{os.pathsep}{root}"}
