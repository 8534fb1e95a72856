"""Signals that are blocked while a program starts."""

import signal
import subprocess
import sys

from wsaios.system import signals

CHILD = """
import signal

signal.raise_signal(signal.SIGINT)

from wsaios.system import signals

with signals.handling(lambda *_: print("handled"), signal.SIGINT):
    print("running")
"""


def test_a_child_gets_an_early_signal_once_it_handles_it_and_the_parent_keeps_its_mask():
    before = signal.pthread_sigmask(signal.SIG_BLOCK, ())
    with signals.blocked(signal.SIGINT):
        child = subprocess.run([sys.executable, "-c", CHILD], capture_output=True, text=True, check=True, timeout=60)
    assert child.stdout.split() == ["handled", "running"]
    assert signal.pthread_sigmask(signal.SIG_BLOCK, ()) == before
