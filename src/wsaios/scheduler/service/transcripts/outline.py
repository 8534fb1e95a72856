"""Choose the steps of a task that its transcript lists, and put them in order."""

from collections.abc import Container, Iterable, Iterator
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from wsaios.kernel.functions.durable import StepRecord, approves, decode_step
from wsaios.kernel.functions.step_names import APPROVE, BEGIN, CANCELLED, NOT_RUN, StepName, read_step_name
from wsaios.kernel.storage.record import Record


class Listed(NamedTuple):
    """A step that a transcript lists, with its `TranscriptStep.id` and the key of its record."""

    id: str
    key: str
    step: StepRecord
    name: StepName
    was_not_run: bool = False

    @property
    def position(self) -> tuple[int, str]:
        """What the steps are sorted by."""
        return self.step.started_us, self.id


def outline(records: Iterable[Record]) -> list[Listed]:
    """Return the steps in these records in order of their start, without the bookkeeping steps."""
    steps = {record.key: decode_step(record.value) for record in records}
    enclosing = {outer for key, step in steps.items() if step.kind == "call" for outer in _enclosing_keys(key)}
    listed = []
    for key, step in steps.items():
        name = _name_of(step)
        if step.kind == "step" and step.name.endswith(CANCELLED):
            is_tool = name.tool is not None and key.removesuffix(CANCELLED) not in steps
            listed.append(
                _listed(key, replace(step, state="cancelled"), name if is_tool else name._replace(purpose=""))
            )
        elif name.purpose == "tool_start":
            listed += _unfinished_tool(key, step, name, steps)
        elif not _is_bookkeeping(step, name, has_child=key in enclosing):
            listed.append(_listed(key, step, name))
        if name.purpose == "tool_approval" and step.state == "succeeded" and approves(msgspec.json.decode(step.result)):
            listed += _unfinished_tool(key, step, name, steps)
    return sorted(listed, key=lambda entry: entry.position)


def _name_of(step: StepRecord) -> StepName:
    name = read_step_name(step.name.removesuffix(CANCELLED))
    if step.kind != "step" and name.purpose not in {"tool_approval", "request"}:
        return name._replace(purpose="")
    # A user may call a step ``job__start`` too.
    if name.purpose == "agent_start" and not step.result.startswith(b'{"at":'):
        return StepName(step.name, "")
    return name


def _unfinished_tool(key: str, start: StepRecord, name: StepName, keys: Container[str]) -> list[Listed]:
    """Return a waiting step for the tool that begins once the step `start` has ended, unless that tool has a record."""
    outer, separator, own = start.name.rpartition("/")
    tool_step = outer + separator + own.removeprefix(BEGIN if name.purpose == "tool_start" else APPROVE)
    tool_key = key.removesuffix(start.name) + tool_step
    if tool_key in keys or tool_key + CANCELLED in keys:
        return []
    # The extra microsecond puts it after an approval that was answered at once.
    waiting = StepRecord(tool_step, "step", started_us=start.ended_us + 1)
    return [_listed(tool_key, waiting, name._replace(purpose="tool"))._replace(was_not_run=tool_key + NOT_RUN in keys)]


def _is_bookkeeping(step: StepRecord, name: StepName, *, has_child: bool) -> bool:
    if name.purpose == "agent_request":
        return has_child
    return name.purpose == "marker" or (name.purpose in {"agent_start", "agent_setup"} and step.state == "succeeded")


def _enclosing_keys(key: str) -> Iterator[str]:
    while key := key.rpartition("/")[0]:
        yield key


def _listed(key: str, step: StepRecord, name: StepName) -> Listed:
    stages_left = key.split("/")[1]
    return Listed(step.name if stages_left == "0" else f"{step.name} (stage -{stages_left})", key, step, name)
