"""The command line: it calls `wsaios.sdk` and turns the results into output and exit statuses."""

import sys
from typing import NoReturn

from wsaios.cli.exit_codes import INTERRUPTED
from wsaios.cli.start_up import START_UP


def main() -> NoReturn:
    """Run the command line and exit with its status."""
    START_UP.begin()
    try:
        # Import inside the try block, so that Ctrl-C during the import prints no traceback.
        from wsaios.cli.application import run

        run()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
