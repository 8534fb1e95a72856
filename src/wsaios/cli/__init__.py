"""The command line: it speaks to the faces in `wsaios.sdk`, and says in words and exit statuses what they answer."""

import sys
from typing import NoReturn

from wsaios.cli.exit_codes import INTERRUPTED


def main() -> NoReturn:
    """Run the command of this process and leave with its exit status."""
    try:
        # Whoever stops it while this is imported is told no more than later.
        from wsaios.cli.root import run

        run()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
