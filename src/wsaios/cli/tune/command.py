"""``wsaios tune``: search for the scheduler settings that suit a recorded trace."""

from typing import Final

from wsaios.cli.common.struct_options import command_of
from wsaios.cli.tune.options import TuneOptions


def _tune(request: TuneOptions) -> None:
    """Search for a better policy, ageing, slot count and batch size in the simulator.

    Tunes on the first half of a trace and reports the improvement on the second half, without changing anything.
    Describe your current settings with --policy, --slots and --batch-size.
    """
    from wsaios.cli.tune.run import tune as run

    run(request)


tune: Final = command_of(_tune, TuneOptions, "tune")
