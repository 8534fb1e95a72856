"""The workers' handler."""

import asyncio
import os
import signal
from pathlib import Path

from tests.acceptance.crash.lines import Lines

HANDLER = f"{__name__}:square"


async def square(n: int, gate: str = "", *, deadly: bool = False):
    """Log the call in the working directory, and wait for the file `gate` if one is named."""
    if deadly:
        os.kill(os.getpid(), signal.SIGKILL)
    if Path(f"broken-{os.environ['CHAOS_HOST']}").exists():
        raise RuntimeError("the device is lost")
    call = {"n": n, "host": os.environ["CHAOS_HOST"], "call": os.urandom(8).hex()}
    log = Lines(Path("calls"))
    log.append(call)
    log.close()
    while gate and not Path(gate).exists():  # noqa: ASYNC110
        await asyncio.sleep(0.2)
    return call | {"square": n * n}
