"""Read a WfCommons workflow instance in WfFormat 1.5."""

import re
from graphlib import CycleError, TopologicalSorter
from typing import Final

import msgspec

from wsaios.kernel.errors import InputError
from wsaios.simulation.trace import START_US, Trace, TraceJob, TraceOptions, span_us

_SERIAL: Final = re.compile(r"_(?:ID)?[0-9]+$")


class _Step(msgspec.Struct):
    id: str
    parents: list[str] = []
    name: str = ""


class _Command(msgspec.Struct):
    program: object = None


class _Ran(msgspec.Struct, rename={"seconds": "runtimeInSeconds"}):
    id: str
    seconds: float
    command: _Command | None = None


class _Steps(msgspec.Struct):
    tasks: list[_Step]


class _Runs(msgspec.Struct):
    tasks: list[_Ran]


class _Body(msgspec.Struct):
    specification: _Steps
    execution: _Runs


class _Instance(msgspec.Struct):
    workflow: _Body
    version: str = msgspec.field(name="schemaVersion", default="")


def read_workflow(source: str, text: str, reading: TraceOptions) -> Trace:
    """Parse the instance in `text`. `source` names it in errors.

    Raises:
        InputError: it is not a valid instance. The error names the task and the field.
    """
    try:
        instance = msgspec.json.decode(text, type=_Instance)
    except RecursionError:
        raise InputError(source, "", "invalid JSON: nested too deeply") from None
    except msgspec.DecodeError as error:
        hint = "a workflow instance is WfFormat 1.5, with workflow.specification.tasks and workflow.execution.tasks"
        raise InputError(source, "", f"{error}; {hint}") from error
    steps = {step.id: step for step in instance.workflow.specification.tasks}
    if len(steps) < len(instance.workflow.specification.tasks):
        raise InputError(source, "workflow.specification.tasks", "an id occurs twice; give each task its own")
    ran = {
        task.id: span_us(task.seconds, source, f"task {task.id!r:.80}, field runtimeInSeconds")
        for task in instance.workflow.execution.tasks
    }
    for step in steps.values():
        if step.id not in ran:
            where = "workflow.execution.tasks"
            raise InputError(source, where, f"task {step.id!r:.80} has no runtimeInSeconds; add its run time")
        for parent in step.parents:
            if parent not in steps:
                where = f"task {step.id!r:.80}, field parents"
                raise InputError(source, where, f"unknown task {parent!r:.80}; name a task in this file")
    kinds = _kinds(steps, instance.workflow.execution.tasks)
    return _chained(source, steps, ran, kinds, ran if reading.by == "service" else _mean_by_kind(ran, kinds))


def _kinds(steps: dict[str, _Step], runs: list[_Ran]) -> dict[str, str]:
    """Return the type of each task: its name without a serial number.

    Some files also put the task's input in its name, after the name of its program. There the program is the type.
    """
    kinds = {step.id: _SERIAL.sub("", step.name or step.id) or step.id for step in steps.values()}
    by_program: dict[str, list[str]] = {}
    for run in runs:
        program = None if run.command is None else run.command.program
        if isinstance(program, str) and kinds.get(run.id, "").startswith(f"{program}_"):
            by_program.setdefault(program, []).append(run.id)
    for program, tasks in by_program.items():
        if len({kinds[task] for task in tasks}) > 1:
            kinds |= dict.fromkeys(tasks, program)
    return kinds


def _mean_by_kind(ran: dict[str, int], kinds: dict[str, str]) -> dict[str, int]:
    """Return each task's expected run time: the mean for its kind, which is all that a scheduler can measure."""
    times: dict[str, list[int]] = {}
    for name, kind in kinds.items():
        times.setdefault(kind, []).append(ran[name])
    return {name: sum(times[kind]) // len(times[kind]) for name, kind in kinds.items()}


def _chained(
    source: str, steps: dict[str, _Step], ran: dict[str, int], kinds: dict[str, str], expected: dict[str, int]
) -> Trace:
    """Build the trace with the jobs sorted by dependency level, then by file order, so that parents come first."""
    try:
        order = list(TopologicalSorter({step.id: step.parents for step in steps.values()}).static_order())
    except CycleError as error:
        path = " → ".join(error.args[1])
        raise InputError(source, "workflow.specification.tasks", f"tasks depend on each other: {path}") from error
    level: dict[str, int] = {}
    for step_id in order:
        level[step_id] = 1 + max((level[parent] for parent in steps[step_id].parents), default=-1)
    longest = _path_lengths(order, steps, ran)
    ahead = _path_lengths(order, steps, expected)
    names = sorted(steps, key=level.__getitem__)
    indexes = {name: index for index, name in enumerate(names)}
    jobs = []
    for name in names:
        before = tuple(sorted({indexes[parent] for parent in steps[name].parents}))
        jobs.append(
            TraceJob(START_US, ran[name], kinds[name], handler=kinds[name], parents=before, path_us=ahead[name])
        )
    return Trace(source, "workflow", jobs, max(longest.values(), default=0))


def _path_lengths(order: list[str], steps: dict[str, _Step], times: dict[str, int]) -> dict[str, int]:
    """Return the length of the longest path from each task to the end, including the task itself."""
    ways = dict(times)
    for step_id in reversed(order):
        for parent in steps[step_id].parents:
            ways[parent] = max(ways[parent], times[parent] + ways[step_id])
    return ways
