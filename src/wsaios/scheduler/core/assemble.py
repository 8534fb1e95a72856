"""Construction of a core and its executor."""

from collections.abc import Iterable

from wsaios.kernel.clock import Rng
from wsaios.kernel.policy import Ordering
from wsaios.kernel.ports.components import CoreComponents
from wsaios.kernel.ports.ledger import RecoveryState
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec
from wsaios.scheduler.components.executor.executor import Executor
from wsaios.scheduler.core.core import Core


def assemble(
    opening: RecoveryState,
    ordering: Ordering,
    rng: Rng,
    *,
    specs: Iterable[LaneSpec | HandlerSpec] = (),
    components: CoreComponents | None = None,
    died: bool = True,
    recover: bool = True,
) -> Core:
    """Build a core from the ledger's recovery state. See `Core` for `died` and `recover`."""
    executor = Executor(ordering)
    for spec in specs:
        if isinstance(spec, LaneSpec):
            executor.lane(spec)
        else:
            executor.handler(spec)
    return Core(executor, opening, rng, components=components, died=died, recover=recover)
