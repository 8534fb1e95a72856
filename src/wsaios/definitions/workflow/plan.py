"""A validated, ordered definition that is ready to run. The ledger stores only its canonical JSON."""

from collections.abc import Iterable
from typing import Final

import msgspec

from wsaios.definitions.workflow.definition import Definition, Step, version_of
from wsaios.definitions.workflow.order import children_of, ordered
from wsaios.definitions.workflow.pause import gc_paused
from wsaios.kernel.graphs import reachable

_DECODER: Final = msgspec.json.Decoder(Definition)


class WorkflowPlan(msgspec.Struct, frozen=True):
    """One version of a workflow. Steps are numbered from 0 in the order of the definition.

    Attributes:
        version: the hex SHA-256 of `content`.
        content: the canonical JSON of the definition.
        definition: the decoded definition.
        index: the step number for each step id.
        parents: for each step, the steps that it depends on.
        children: for each step, the steps that depend on it.
        order: the steps in topological order.
        depth: for each step, the number of steps before it on the longest path to it.
    """

    version: str
    content: bytes
    definition: Definition
    index: dict[str, int]
    parents: list[list[int]]
    children: list[list[int]]
    order: list[int]
    depth: list[int]

    @property
    def name(self) -> str:
        """The name of the workflow."""
        return self.definition.name

    @property
    def steps(self) -> tuple[Step, ...]:
        """All steps, indexed by step number."""
        return self.definition.steps

    @property
    def ends(self) -> list[int]:
        """The steps that no other step depends on. A run returns their results if the definition has no `output`."""
        return [number for number, children in enumerate(self.children) if not children]

    def descendants(self, steps: Iterable[int]) -> set[int]:
        """Return the steps that depend on one of these, directly or through others."""
        return reachable(steps, self.children.__getitem__)

    def ancestors(self, steps: Iterable[int]) -> set[int]:
        """Return the steps on which one of these depends, directly or through others."""
        return reachable(steps, self.parents.__getitem__)


def plan_of(content: bytes) -> WorkflowPlan:
    """Build the plan from canonical JSON that was already validated, such as a ledger's. This needs no extras."""
    with gc_paused(len(content)):
        definition = _DECODER.decode(content)
        index = {step.id: number for number, step in enumerate(definition.steps)}
        parents = [[index[name] for name in step.depends_on] for step in definition.steps]
        children = children_of(parents)
        order = ordered(parents, children)
    return WorkflowPlan(version_of(content), content, definition, index, parents, children, order.steps, order.depth)
