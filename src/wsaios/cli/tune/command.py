"""``wsaios tune``: search for the scheduler settings that suit a recorded trace."""

from typing import Final

from wsaios.cli.struct_options import command_of
from wsaios.cli.tune.options import TuneOptions


def _tune(request: TuneOptions) -> None:
    """Search for a better policy, ageing, slot count and batch size in the simulator.

    Tunes on the earlier half of a trace and reports the gain on the later half. It changes nothing.

    --policy, --slots and --batch-size describe the current settings.
    """
    from wsaios.cli.tune.run import tune as run

    run(request)


tune: Final = command_of(_tune, TuneOptions, "tune")
