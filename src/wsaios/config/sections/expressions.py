"""The ``[expressions]`` table."""

from typing import Annotated

import msgspec


class ExpressionsConfig(msgspec.Struct, frozen=True):
    """Limits on the expressions of workflows and rules.

    The limit applies to each evaluation, rather than to a whole run. It can't interrupt an `all`, an `exists`, or an
    expression in a trigger or goal. Those are limited only by a cost estimate made before they run.

    Attributes:
        cpu_s: The CPU time after which an expression fails; no limit by default. It is checked only between the chunks
            of a long ``map`` or ``filter``, so it cannot stop an expression that runs in one piece.
    """

    cpu_s: Annotated[float, msgspec.Meta(ge=0.001, le=3600)] | None = None
