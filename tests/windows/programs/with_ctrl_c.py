"""Run a script or ``-m MODULE``, and press Ctrl-C when a file appears.

Wine passes on Ctrl-C only from a console. Like Windows, this raises the signal in a thread of its own.
"""

import runpy
import signal
import sys
import threading
import time
from functools import partial
from pathlib import Path


def press_when_asked(request: Path) -> None:
    while not request.exists():
        time.sleep(0.05)
    signal.raise_signal(signal.SIGINT)


# Wine refuses a send while another thread sends on that socket, as if its buffer were full. The signal's thread
# and the main thread both send to wake asyncio's loop. One byte is enough, but Python would print a traceback.
signal.set_wakeup_fd = partial(signal.set_wakeup_fd, warn_on_full_buffer=False)

threading.Thread(target=press_when_asked, args=(Path(sys.argv.pop(1)),), daemon=True).start()
if sys.argv[1] == "-m":
    del sys.argv[:2]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
else:
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")
