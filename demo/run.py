"""Label docstrings of this Python's standard library by topic, without and with examples, and search them.

A second run reuses the finished batches. A run that was killed resumes where it stopped.
"""

import ctypes
import os
import platform
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from topics import EXAMPLES_OF_A_TOPIC, MODULES

PR_SET_PDEATHSIG = 1
HERE = Path(__file__).resolve().parent
# One directory per Python version, because each version's library is a different batch.
WORK = HERE / "work" / platform.python_version()


def die_with_parent() -> None:
    """Have the kernel kill this step when the demo dies. An orphan would keep the ledger locked for the next run."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def steps() -> Iterator[list[str]]:
    """Yield Python's arguments for each step, after saying what the step does."""
    if not (WORK / "functions.csv").exists():
        yield [str(HERE / "collect.py"), "functions.csv"]
    yield [str(HERE / "topics.py"), "functions.csv", "topics.csv", "examples.csv"]
    batch = batch_run("all-MiniLM-L6-v2")
    question = ["--prompt", "{function}: {text}", "--labels", ",".join(MODULES)]
    graded = ["--expect", "topic", "--keep-columns", "--out", "labelled.xlsx"]
    say("1. Label docstrings of the standard library by topic, and grade the labels by their modules.")
    say("$ " + " \\\n    ".join(map(shlex.join, (batch, question[:2], question[2:], graded))))
    yield ["-m", *batch, *question, *graded]
    say("\n2. Ask for the same labels again. Nothing is computed.")
    yield ["-m", *batch, *question, "--out", "again.csv"]
    learner = batch_run("MiniLM-classifier")
    examples = ["--examples", "examples.csv", "--examples-column", "topic"]
    learned = ["--expect", "topic", "--keep-columns", "--out", "learned.xlsx"]
    say(f"\n3. Label the same rows again, with {EXAMPLES_OF_A_TOPIC} other docstrings of each topic as examples.")
    say("$ " + " \\\n    ".join(map(shlex.join, (learner, question[:2], examples, learned))))
    yield ["-m", *learner, *question[:2], *examples, *learned]
    say("\n4. Without --labels, the model gives vectors. Search the docstrings with them.")
    yield ["-m", *batch, "--map", "text=text", "--out", "vectors.jsonl", "--quiet"]
    yield [str(HERE / "ask.py"), "topics.csv", "vectors.jsonl"]


def batch_run(model: str) -> list[str]:
    """Return the start of a command that gives the docstrings to a model."""
    return ["wsaios", "batch", "run", "topics.csv", "--model", model, "--id", "name"]


def say(text: str) -> None:
    """Print a line before the next step prints its own."""
    print(text, flush=True)


def main() -> int:
    """Run the steps. Return 0 on success, or the exit status of the step that failed."""
    WORK.mkdir(parents=True, exist_ok=True)
    os.environ["WSAIOS_LEDGER"] = f"sqlite:///{WORK / 'demo.db'}"
    # The running step also receives Ctrl-C and shuts down cleanly; this process waits for it.
    signal.signal(signal.SIGINT, lambda *_: None)
    for step in steps():
        status = subprocess.run([sys.executable, *step], cwd=WORK, check=False, preexec_fn=die_with_parent).returncode
        if status:
            return status if status > 0 else 128 - status
    return 0


if __name__ == "__main__":
    sys.exit(main())
