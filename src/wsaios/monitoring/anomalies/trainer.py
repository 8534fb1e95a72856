"""Train LSTM forecasters in child processes, so that a scheduler neither imports torch nor waits for it."""

import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import Future
from threading import Thread
from typing import Final

import msgspec

from wsaios.monitoring.anomalies.lstm import Weights

_COMMAND: Final = (sys.executable, "-P", "-m", "wsaios.monitoring.anomalies.lstm_training")
_TIMEOUT_S: Final = 600.0


def train_in_child(values: Sequence[float], season: int) -> Future[Weights]:
    """Start the training. The child needs no supervision: it exits by itself after a few seconds."""
    future: Future[Weights] = Future()

    def wait() -> None:
        given = msgspec.json.encode((values, season))
        try:
            done = subprocess.run(_COMMAND, input=given, capture_output=True, timeout=_TIMEOUT_S, check=False)  # noqa: S603
            if done.returncode:
                last = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
                future.set_exception(ChildProcessError(last or f"exit status {done.returncode}"))
            else:
                future.set_result(msgspec.json.decode(done.stdout, type=Weights))
        except (OSError, subprocess.SubprocessError, msgspec.DecodeError) as error:
            future.set_exception(error)

    Thread(target=wait, name="wsaios-lstm", daemon=True).start()
    return future
