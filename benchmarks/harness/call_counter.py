"""Count function calls in all threads: ``python -m benchmarks.harness.call_counter FILE MODULE [ARGUMENT ...]``.

Calls count as in cProfile: Python functions, built-in functions, and each resumption of a generator or coroutine.
cProfile itself is not used, because its handling of threads differs between versions of Python.
"""

import itertools
import runpy
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType


def counting_launcher(count_path: Path) -> list[str]:
    """Return a replacement for ``python -m`` that writes the module's number of calls to `count_path`."""
    return [sys.executable, "-m", "benchmarks.harness.call_counter", str(count_path)]


@contextmanager
def count_calls(count_path: Path) -> Iterator[None]:
    """Count the calls of this thread and of threads that start in the block, and write the total to `count_path`."""
    calls = itertools.count()  # unlike `+= 1`, `next` is atomic

    def count(_frame: FrameType, event: str, _argument: object) -> None:
        if event in {"call", "c_call"}:
            next(calls)

    threading.setprofile(count)
    sys.setprofile(count)
    try:
        yield
    finally:
        sys.setprofile(None)
        threading.setprofile(None)
        count_path.write_text(str(next(calls)), encoding="utf-8")


def main() -> None:
    """Run a module as ``python -m`` does, and count its calls."""
    count_path = Path(sys.argv[1])
    sys.argv = sys.argv[2:]
    with count_calls(count_path):
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
