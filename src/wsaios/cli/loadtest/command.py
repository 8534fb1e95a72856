"""``wsaios loadtest``: put a service under load."""

from typing import Final

from wsaios.cli.common.struct_options import command_of
from wsaios.cli.loadtest.options import LoadTestOptions


def _loadtest(options: LoadTestOptions) -> None:
    """Put your service under load, and report its rate, latency, errors and backlog.

    The tasks are real: they run and stay in the ledger. Exits with 1 if any request failed. Ctrl-C ends the test
    early, with a report.
    """
    from wsaios.cli.loadtest.run import loadtest as run

    run(options)


loadtest: Final = command_of(_loadtest, LoadTestOptions, "loadtest")
