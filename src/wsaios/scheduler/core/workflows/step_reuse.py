"""Which answers the model steps of a run may reuse.

Only the rows of batches are in the index of answers. A model step therefore runs as a batch if it may reuse answers, or
if a later ``workflow run`` command may reuse its answers.

With ``reuse: true``, a step takes any answer that the tenant's batches have. If `reuse` is unset, only a run from the
command line reuses answers: those of earlier runs that did not succeed, or of the last 100 runs if the step's list
comes from an input file, directly or through other steps. A step that only feeds the `foreach` of a child workflow
needs ``reuse: true`` to keep its answer after a failure.

Unless the step sets batch options, its rows still fail and retry like single tasks. In a command's run, a `foreach`
step stays as single tasks if it has an order key, or both `max_parallel` and a concurrency key, or if a service's
quotas apply. It then reuses nothing, unless it has ``reuse: true``.
"""

from itertools import islice
from typing import Final

import msgspec
from msgspec.structs import replace

from wsaios.definitions.workflow.batches import Draft
from wsaios.definitions.workflow.definition import Definition, Step, handler_of
from wsaios.kernel.batches.batch_definition import put_definition
from wsaios.kernel.batches.reuse import Sources
from wsaios.kernel.graphs import reachable
from wsaios.kernel.storage.cli_work import CommandOptions

_MAX_SIBLINGS: Final = 100


def asks_for_reuse(definition: Definition, step: Step) -> bool:
    """Return whether the definition lets a model step take the answers of any batch."""
    return step.reuse is True or (step.reuse is None and definition.reuse and step.model is not None)


def batch_name(workflow: str, step: Step) -> str:
    """Return the name under which a step's batch is listed."""
    return f"{workflow}/{step.id}"


def set_reuse(draft: Draft, definition: Definition, step: Step, command: CommandOptions | None) -> None:
    """Record on a step's batch which earlier answers its rows may reuse."""
    meta = draft.batch.meta
    reuse = draft.definition.reuse or asks_for_reuse(definition, step)
    if command is not None and command.fresh:
        meta["fresh"] = True
        reuse = False
    elif command is not None and step.reuse is None and not reuse:
        runs = _source_runs(definition, step, command)
        if runs:
            meta["reuses_from"] = msgspec.to_builtins(Sources(runs, _sibling_batches(definition, step)))
            reuse = True
    if reuse != draft.definition.reuse:
        put_definition(meta, replace(draft.definition, reuse=reuse))


def _source_runs(definition: Definition, step: Step, command: CommandOptions) -> tuple[str, ...]:
    """Return the earlier runs whose answers a step takes if it leaves `reuse` unset."""
    if step.id in command.file_steps:
        return tuple(dict.fromkeys((*command.reuses, *command.file_runs)))
    withheld = withheld_runs(definition, step, command)
    return tuple(run for run in command.reuses if run not in withheld)


def withheld_runs(definition: Definition, step: Step, command: CommandOptions) -> tuple[str, ...]:
    """Return the earlier runs whose answers this step may not reuse.

    Only `foreach` steps and their dependencies may reuse the answers of the runs in `command.only_foreach`.
    """
    if not command.only_foreach or step.id in _foreach_and_dependencies(definition):
        return ()
    return command.only_foreach


def _foreach_and_dependencies(definition: Definition) -> set[str]:
    """Return the ids of the `foreach` steps, and of all steps on which one of them depends."""
    parents = {step.id: step.depends_on for step in definition.steps}
    loops = {step.id for step in definition.steps if step.foreach}
    return loops | reachable(loops, parents.__getitem__)


def _sibling_batches(definition: Definition, step: Step) -> tuple[str, ...]:
    """Return the batch names of the other steps with the same model.

    A step does not reuse their answers, because two steps that ask the same question want two answers.
    """
    others = (other for other in definition.steps if other is not step and handler_of(other) == handler_of(step))
    return tuple(batch_name(definition.name, other) for other in islice(others, _MAX_SIBLINGS))
