"""``wsaios loadtest``: put a service under load."""

from typing import Final

from wsaios.cli.common.struct_options import command_of
from wsaios.cli.loadtest.options import LoadTestOptions


def _loadtest(options: LoadTestOptions) -> None:
    """Put your service under load, and report its rate, latency, errors and backlog.

    The tasks are real: they run and stay in the ledger. Exits with 1 if any request failed. Ctrl-C ends the test
    early, with a report.

    Latency covers successful requests, and is measured from when each one was due to be sent. With --rate, a server
    that falls behind gets a new connection for every request, unless you set --connections. If the generator runs out
    of file descriptors or sends over 1% of the requests 100 ms late, it warns you and sets kept_up to false. The
    figures then understate what your server can do, so run the generator on another machine, or run several at once.
    """
    from wsaios.cli.loadtest.run import loadtest as run

    run(options)


loadtest: Final = command_of(_loadtest, LoadTestOptions, "loadtest")
