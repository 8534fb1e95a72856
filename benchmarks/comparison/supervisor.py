"""Run a command so that neither it nor its descendants outlive the parent process.

Usage: ``python -m benchmarks.comparison.supervisor COMMAND …``. The command runs in its own session. When standard
input closes, which also happens if the parent is killed, the command gets SIGTERM, and SIGKILL after `GRACE_S`.
"""

import contextlib
import ctypes
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path
from types import TracebackType
from typing import IO, Final, Self

from benchmarks.harness.cpu_time import tree

GRACE_S: Final = float(os.environ.get("BENCH_GRACE_S", "10"))
_CHILD_SUBREAPER: Final = 36
_STEP_S: Final = 0.02


class SupervisedProcess:
    """A command run under a supervisor. Leaving the ``with`` block stops it and all its descendants."""

    def __init__(
        self, command: list[str], *, env: dict[str, str], folder: Path, out: int | IO[str], err: IO[str]
    ) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-m", "benchmarks.comparison.supervisor", *command],
            env=env,
            cwd=folder,
            stdin=subprocess.PIPE,
            stdout=out,
            stderr=err,
            text=True,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()
        if self._process.stdout is not None:
            self._process.stdout.close()

    @property
    def pid(self) -> int:
        """The supervisor's process id. The command is its child."""
        return self._process.pid

    @property
    def lines(self) -> IO[str]:
        """The command's standard output, if `out` was a pipe."""
        assert self._process.stdout is not None
        return self._process.stdout

    def poll(self) -> int | None:
        """Return the command's exit status, or None while it runs."""
        return self._process.poll()

    def stop(self) -> int:
        """Stop the command and return its exit status. Safe to call twice."""
        if self._process.stdin is not None:
            # The supervisor may have exited already.
            with contextlib.suppress(BrokenPipeError):
                self._process.stdin.close()
        try:
            return self._process.wait(3 * GRACE_S)
        except subprocess.TimeoutExpired:
            # The supervisor is suspended (SIGSTOP) and cannot clean up, so kill its process tree directly.
            for pid in tree(self.pid):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return self._process.wait()


def main(command: list[str]) -> int:
    """Run the command and return its exit status, or 128 plus the number of the signal that killed it."""
    if sys.platform == "linux":
        # Adopt orphaned descendants, so that all of them can be found and stopped.
        ctypes.CDLL(None).prctl(_CHILD_SUBREAPER, 1, 0, 0, 0)
    for signum in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # Ignore signals sent to the harness's process group. The command does not inherit these handlers.
        signal.signal(signum, lambda *_: None)
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True)
    threading.Thread(target=_stop_with_parent, args=(process.pid,), daemon=True).start()
    status = process.wait()
    _stop_remaining(process.pid)
    return status if status >= 0 else 128 - status


def _stop_with_parent(group: int) -> None:
    """Stop the process group when the parent closes its end of standard input."""
    while os.read(0, 1):
        pass
    _signal(group, signal.SIGTERM)
    time.sleep(GRACE_S)
    _signal(group, signal.SIGKILL)


def _stop_remaining(group: int) -> None:
    """Terminate the processes that the command left behind, and kill those that remain after `GRACE_S`."""
    until = time.monotonic() + GRACE_S
    _signal(group, signal.SIGTERM)
    while _reap():
        if time.monotonic() > until:
            _signal(group, signal.SIGKILL)
            for child in _children():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(child, signal.SIGKILL)
        time.sleep(_STEP_S)


def _reap() -> bool:
    """Reap exited children and return whether any are still running."""
    with contextlib.suppress(ChildProcessError):
        while True:
            pid, _ = os.waitpid(-1, os.WNOHANG)
            if not pid:
                return True
    return False


def _children() -> list[int]:
    try:
        return [
            int(word) for word in Path(f"/proc/self/task/{os.getpid()}/children").read_text(encoding="ascii").split()
        ]
    except OSError:
        return []


def _signal(group: int, signum: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(group, signum)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
