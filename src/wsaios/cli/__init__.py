"""The command line: it calls `wsaios.sdk` and turns the results into output and exit statuses."""

import sys
from typing import NoReturn

from wsaios.cli.exit_codes import INTERRUPTED


def main() -> NoReturn:
    """Run the command line and exit with its status."""
    try:
        # Import inside the try block, so that Ctrl-C during the import prints no traceback.
        from wsaios.cli.root import run

        run()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
