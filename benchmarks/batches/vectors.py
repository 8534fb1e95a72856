"""The CPU time of embedding rows with a model that takes none, through each interface, by the length of the vectors.

Run it with ``python -m benchmarks.batches.vectors``. Each figure is that of a whole command, or of the service during
its requests, divided by that of the same rows with vectors of 4 numbers. The last release takes turns with this one.
"""

import argparse
import base64
import os
import statistics
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
import numpy as np
import pyarrow.parquet as pq
from numpy.typing import ArrayLike

from benchmarks.catalogue.database_measures import LAST_RELEASE
from benchmarks.harness.cpu_time import descendants_cpu_s
from benchmarks.harness.processes import BenchmarkFailed, Job
from benchmarks.harness.sources import launcher_of
from benchmarks.harness.targets import Target, at_most
from benchmarks.measures.service import served
from benchmarks.workloads.vector_models import embeddings_api, text_of, vectors_of

_TARGETS: Final = {("parquet", 1024): at_most(1.5)}
_BASELINE_NUMBERS: Final = 4
_TEXTS_PER_REQUEST: Final = 32
_CONFIG: Final = """
[models.local]
backend = "benchmarks.workloads.vector_models:Instant"
options = {{ numbers = {numbers} }}
batch_size = 256

[models.embed-base64]
base_url = "{api}/vllm/{numbers}"

[models.embed-floats]
base_url = "{api}/other/{numbers}"
"""


class Setup(NamedTuple):
    """A folder with ``rows.csv`` and ``wsaios.toml``, and what starts a module in the version that is measured."""

    folder: Path
    launcher: tuple[str, ...]
    rows: int
    numbers: int

    def write_rows(self, count: int) -> None:
        """Write the input."""
        lines = ["text", *map(text_of, range(count))]
        (self.folder / "rows.csv").write_text("\n".join(lines) + "\n", encoding="utf-8")

    def cpu_s_of(self, *command: str) -> float:
        """Run a module in the folder, and return its CPU time."""
        before_s = descendants_cpu_s()
        process = subprocess.run([*self.launcher, *command], cwd=self.folder, capture_output=True, check=False)
        if process.returncode:
            raise BenchmarkFailed(f"{' '.join(command)} has failed: {process.stderr.decode()}")
        return descendants_cpu_s() - before_s

    def check(self, row: int, vector: ArrayLike) -> None:
        """Raise `BenchmarkFailed` unless this is the row's vector."""
        (expected,) = vectors_of([text_of(row)], self.numbers)
        if np.shape(vector) != expected.shape or not np.allclose(vector, expected, rtol=0, atol=1e-7):
            raise BenchmarkFailed(f"Row {row} has a wrong vector.")


def batch_run(setup: Setup, model: str = "local", out: str = "out.parquet") -> float:
    """Return the CPU time of ``batch run``."""
    used_s = setup.cpu_s_of("wsaios", "batch", "run", "rows.csv", "--model", model, "--out", out, "--quiet")
    path = setup.folder / out
    if path.suffix == ".parquet":
        last = pq.read_table(path)["result"][-1].as_py()
    else:
        last = msgspec.json.decode(path.read_bytes().splitlines()[-1])["result"]
    setup.check(setup.rows - 1, last)
    return used_s


def repeat(setup: Setup) -> float:
    """Return the CPU time of a second ``batch run``, whose input has one more row."""
    batch_run(setup)
    setup.write_rows(setup.rows + 1)
    return batch_run(setup._replace(rows=setup.rows + 1))


def map_frame(setup: Setup, library: str) -> float:
    """Return the CPU time of a program that calls `map`."""
    used_s = setup.cpu_s_of("benchmarks.workloads.vector_map", library)
    setup.check(setup.rows - 1, np.load(setup.folder / "last.npy"))
    return used_s


def gateway(setup: Setup, model: str) -> float:
    """Return the service's CPU time for requests in base64, which the ``openai`` package asks for."""
    config = str(setup.folder / "wsaios.toml")
    with served(Job("", str(setup.folder), {}, ""), "--config", config, launcher=setup.launcher) as service:
        before_s = descendants_cpu_s()
        for first in range(0, setup.rows, _TEXTS_PER_REQUEST):
            texts = list(map(text_of, range(first, min(first + _TEXTS_PER_REQUEST, setup.rows))))
            response = service.post(
                "/v1/embeddings", json={"model": model, "input": texts, "encoding_format": "base64"}
            )
            embedding = response.raise_for_status().json()["data"][0]["embedding"]
            setup.check(first, np.frombuffer(base64.b64decode(embedding), "<f4"))
        return descendants_cpu_s() - before_s


INTERFACES: Final[dict[str, Callable[[Setup], float]]] = {
    "parquet": batch_run,
    "jsonl": partial(batch_run, out="out.jsonl"),
    "repeat": repeat,
    "polars": partial(map_frame, library="polars"),
    "pandas": partial(map_frame, library="pandas"),
    "api-base64": partial(batch_run, model="embed-base64"),
    "api-floats": partial(batch_run, model="embed-floats"),
    "gateway-local": partial(gateway, model="local"),
    "gateway-api": partial(gateway, model="embed-base64"),
}


def measure(interface: str, launcher: tuple[str, ...], api: str, rows: int, numbers: int) -> float:
    """Return the CPU time of one run, with a new ledger."""
    with tempfile.TemporaryDirectory() as name:
        setup = Setup(Path(name), launcher, rows, numbers)
        setup.write_rows(rows)
        (setup.folder / "wsaios.toml").write_text(_CONFIG.format(api=api, numbers=numbers), encoding="utf-8")
        return INTERFACES[interface](setup)


def _summary(times_s: Sequence[float], baselines_s: Sequence[float], target: Target | None) -> str:
    ratios = [used_s / baseline_s for used_s, baseline_s in zip(times_s, baselines_s, strict=True)]
    times = f"{statistics.median(times_s):.2f} s ÷ {statistics.median(baselines_s):.2f} s"
    ratio = statistics.median(ratios)
    verdict = "" if target is None else f"; {target.verdict(ratio)}"
    return f"{times}, ratio {ratio:.2f} ({min(ratios):.2f} to {max(ratios):.2f}){verdict}"


def main(arguments: Sequence[str] | None = None) -> None:
    """Print the median times, and the median ratio with its range, for each interface, length and version."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=INTERFACES, default=list(INTERFACES))
    parser.add_argument("--numbers", nargs="+", type=int, default=[384, 1024, 3072], help="the lengths of the vectors")
    parser.add_argument("--rows", type=int, default=20_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--earlier", default=LAST_RELEASE, help="a commit, or the folder of a checkout; . for none")
    options = parser.parse_args(arguments)
    os.environ["NO_PROXY"] = os.environ["no_proxy"] = "127.0.0.1"
    with tempfile.TemporaryDirectory() as name, embeddings_api() as api:
        launchers = {version: launcher_of(version, Path(name)) for version in dict.fromkeys((".", options.earlier))}
        for interface in options.only:
            for launcher in launchers.values():  # the first run compiles the modules
                measure(interface, launcher, api, 1, _BASELINE_NUMBERS)
            times_s = defaultdict[tuple[int, str], list[float]](list)
            for _ in range(options.rounds):
                for numbers in (_BASELINE_NUMBERS, *options.numbers):
                    for version, launcher in launchers.items():
                        times_s[numbers, version].append(measure(interface, launcher, api, options.rows, numbers))
            for numbers in options.numbers:
                target = _TARGETS.get((interface, numbers))
                for version in launchers:
                    summary = _summary(times_s[numbers, version], times_s[_BASELINE_NUMBERS, version], target)
                    print(f"{interface}, {numbers} numbers, {version}: {summary}", flush=True)


if __name__ == "__main__":
    main()
