"""Load and validate workflow definitions."""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.workflows import Workflow, plan_in, read_plan

Definition = str | Path | Workflow | WorkflowPlan | Mapping[str, Any]
"""A file path, a `Workflow`, a validated plan, a dict in the JSON format, or the name of a published workflow."""
SUFFIXES = (".yaml", ".yml", ".json")


def name_in(definition: Definition) -> str:
    """Return `definition` if it is the name of a published workflow, otherwise an empty string."""
    is_name = isinstance(definition, str) and not definition.endswith(SUFFIXES) and "/" not in definition
    return str(definition) if is_name else ""


async def plan_from(definition: Definition) -> WorkflowPlan:
    """Validate a definition and return its plan; files and dicts are processed in a thread.

    Raises:
        InvalidDefinition: lists every flaw.
        InputError: the file cannot be read.
        InvalidInput: the value is not a definition.
    """
    if isinstance(definition, WorkflowPlan):
        return definition
    if isinstance(definition, Workflow):
        return definition.check()
    if isinstance(definition, Mapping):
        return await asyncio.to_thread(plan_in, definition)
    if not isinstance(definition, str | Path):
        raise InvalidInput("definition", f"must be a path, a Workflow or a dict, not {definition!r:.80}")
    if not str(definition).endswith(SUFFIXES):
        reason = f"{str(definition)!r} is not a definition file; the name must end in {', '.join(SUFFIXES)}"
        raise InvalidInput("definition", reason)
    return await asyncio.to_thread(read_plan, definition)
