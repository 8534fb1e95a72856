"""Run the program that prints an endpoint's key. Nothing that it prints goes into an error."""

import shutil
import subprocess
from collections.abc import Sequence
from typing import Final

from wsaios.kernel.errors import ModelUnavailable

TIMEOUT_S: Final = 60.0
_TRY_IT: Final = "run it yourself to see why, since WSAIOS does not show what it prints"


def printed_key(model: str, words: Sequence[str]) -> str:
    """Return the standard output of a program. This blocks, and uses no shell.

    Raises:
        ModelUnavailable: the program cannot be started, fails, or takes too long.
    """
    # On Windows, `az` and `gcloud` are found only with the extension that this adds.
    program = shutil.which(words[0]) or words[0]
    try:
        finished = subprocess.run(  # noqa: S603  # only a node's own file or code can name it
            [program, *words[1:]],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            timeout=TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise ModelUnavailable(model, f"api_key_command did not end within {TIMEOUT_S:g} s; {_TRY_IT}") from None
    except OSError as error:
        # The words are not quoted, because they may be a key that was pasted into the wrong place.
        reason = f"the program in api_key_command cannot be started: {error.strerror}"
        raise ModelUnavailable(model, reason) from None
    if finished.returncode:
        raise ModelUnavailable(model, f"api_key_command ended with status {finished.returncode}; {_TRY_IT}")
    return finished.stdout.decode("utf-8-sig", errors="replace")
