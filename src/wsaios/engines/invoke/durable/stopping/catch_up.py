"""Tell whether a function that has started again is still replaying its stored steps."""

from collections.abc import Iterable

from wsaios.kernel.functions.durable import StepRecord


class CatchUp:
    """Follows a call until it gets the last stored outcome, or reaches a step that has none.

    Until then it may not have entered the ``try`` blocks that it was in before, so a cancellation would miss them.
    """

    def __init__(self) -> None:
        self._last_steps: set[str] | None = None

    def is_behind(self) -> bool:
        """Return whether the call has yet to load its steps, or to get the last of them."""
        return self._last_steps is None or bool(self._last_steps)

    def expect(self, steps: Iterable[StepRecord]) -> None:
        """Note the steps that the call is going to replay. Those that ended in one commit have the same time."""
        ends_us = {step.name: step.ended_us for step in steps}
        last_us = max(ends_us.values(), default=0)
        self._last_steps = {name for name, ended_us in ends_us.items() if ended_us == last_us}

    def reached(self, stored: StepRecord | None) -> None:
        """Note that the call has reached a step.

        `stored` is None if the step has no stored outcome, which means that the replay is over.
        """
        if stored is None:
            self._last_steps = set()
        elif self._last_steps:
            # The steps inside a stored step are not replayed.
            self._last_steps = {name for name in self._last_steps if not f"{name}/".startswith(f"{stored.name}/")}
