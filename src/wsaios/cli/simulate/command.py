"""``wsaios simulate``: what a policy would have done to a recorded trace."""

from typing import Final

from wsaios.cli.simulate.options import SimulateOptions
from wsaios.cli.struct_options import command_of


def _simulate(request: SimulateOptions) -> None:
    """Run the scheduler itself in virtual time over a recorded trace, and say what each policy does to it."""
    from wsaios.cli.simulate.run import simulate as run

    run(request)


simulate: Final = command_of(_simulate, SimulateOptions, "simulate")
