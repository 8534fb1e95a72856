"""Index this Python's standard library with a sentence-embedding model, as a batch, and answer three questions.

A second run reuses the finished batch and answers at once. A run that was killed resumes where it stopped.
"""

from __future__ import annotations

import ctypes
import platform
import signal
import subprocess
import sys
from pathlib import Path

PR_SET_PDEATHSIG = 1
HERE = Path(__file__).resolve().parent
# One directory per Python version, because each version's library is a different batch.
WORK = HERE / "work" / platform.python_version()


def die_with_parent() -> None:
    """Have the kernel kill this step when the demo dies. An orphan would keep the ledger locked for the next run."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def main() -> int:
    """Run the steps. Return 0 on success, or the exit status of the step that failed."""
    functions, embeddings, ledger = WORK / "functions.csv", WORK / "embeddings.jsonl", WORK / "demo.db"
    collect: list[object] = [HERE / "collect.py", functions]
    embed: list[object] = ["-m", "wsaios", "batch", "run", functions, "--model", "all-MiniLM-L6-v2"]
    embed += ["--map", "text=text", "--id", "name", "--out", embeddings, "--ledger", f"sqlite:///{ledger}"]
    ask: list[object] = [HERE / "ask.py", functions, embeddings]
    steps = [embed, ask] if functions.exists() else [collect, embed, ask]
    # The running step also receives Ctrl-C and shuts down cleanly; this process waits for it.
    signal.signal(signal.SIGINT, lambda *_: None)
    for step in steps:
        command = [sys.executable, *map(str, step)]
        status = subprocess.run(command, check=False, preexec_fn=die_with_parent).returncode
        if status:
            return status if status > 0 else 128 - status
    return 0


if __name__ == "__main__":
    sys.exit(main())
