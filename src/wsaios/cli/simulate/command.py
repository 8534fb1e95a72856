"""``wsaios simulate``: compare scheduling policies on a recorded trace."""

from typing import Final

from wsaios.cli.common.struct_options import command_of
from wsaios.cli.simulate.options import SimulateOptions


def _simulate(request: SimulateOptions) -> None:
    """Replay a recorded trace through the real scheduler in virtual time, and compare scheduling policies."""
    from wsaios.cli.simulate.run import simulate as run

    run(request)


simulate: Final = command_of(_simulate, SimulateOptions, "simulate")
