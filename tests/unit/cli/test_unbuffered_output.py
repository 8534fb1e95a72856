import os
import subprocess
import sys

import pytest

PROGRAM = """
import signal, sys
from wsaios.cli.terminal.streams import prepare
prepare()
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.0002, 0.0002)
getattr(sys, sys.argv[1]).write("x" * 4_000_000)
signal.setitimer(signal.ITIMER_REAL, 0)
"""


@pytest.mark.slow
@pytest.mark.parametrize("stream", ["stdout", "stderr"])
@pytest.mark.regression
def test_unbuffered_output_is_whole_when_a_signal_interrupts_the_write(stream):
    environment = os.environ | {"PYTHONUNBUFFERED": "1"}
    done = subprocess.run([sys.executable, "-c", PROGRAM, stream], env=environment, capture_output=True, check=True)
    assert len(getattr(done, stream)) == 4_000_000
