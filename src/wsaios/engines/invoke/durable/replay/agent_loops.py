"""Notice that the items of a loop have moved to other runs of an agent, whose prompts may also hold live data."""

from collections.abc import Iterable
from typing import Final

from wsaios.engines.invoke.durable.replay.digests import digest_of
from wsaios.engines.invoke.durable.replay.loops import loop_item
from wsaios.kernel.functions.durable import StepRecord

_NO_INPUTS: Final = digest_of((), "")
"""The hash of a run without a prompt. Releases up to 0.13.0 stored it for every run."""


class AgentLoops:
    """Compares the inputs of an agent's runs with those that were stored for its other runs.

    A run that gets another's inputs proves nothing: with today's date in the prompt, a restart gives every run the
    prompt of the latest one. But then the latest run keeps its prompt. An item has moved if its own run has lost it.
    """

    def __init__(self, stored: Iterable[StepRecord]) -> None:
        self._stored = {loop_item(step.name, step.arguments) for step in stored if step.arguments}
        self._lost: set[tuple[str, str]] = set()
        """The stored inputs of the runs that have other inputs in this start."""
        self._gained: set[tuple[str, str]] = set()
        """The inputs that those runs have now."""
        self._live_loops: set[str] = set()

    def has_shifted(self, name: str, inputs: str, stored: StepRecord | None) -> bool:
        """Note that a run begins, and return whether the items of its loop have moved. `inputs` is a hash."""
        if inputs == _NO_INPUTS:
            return False
        item = loop_item(name, inputs)
        loop = item[0]
        if item in self._gained:
            # Runs share their new inputs, so those are live data, which may well return to an earlier value.
            self._live_loops.add(loop)
        before = "" if stored is None else stored.arguments
        if inputs == before or loop in self._live_loops:
            return False
        if item in self._lost:
            return True
        if before in {"", _NO_INPUTS}:
            return False
        old_item = loop_item(name, before)
        self._lost.add(old_item)
        self._gained.add(item)
        # Inputs that no run had before may come from a clock that has ticked during this start.
        return old_item in self._gained and item in self._stored
