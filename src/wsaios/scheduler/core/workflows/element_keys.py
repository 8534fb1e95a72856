"""Recognise a `foreach` step's items after a retry has changed their indexes, for example behind a filter.

An item's *element key* is a digest of its element, plus the number of equal elements before it. A step that iterates
over the results of another `foreach` shares that step's keys, so the items of a chain always move together.

A retry stores the key in the `data` of each row that may move. The row gets its new index, and loses the key, in the
commit that stores the step's new list.
"""

from collections import Counter
from hashlib import blake2b
from typing import Any

import msgspec
from msgspec.structs import replace

from wsaios.definitions.workflow.element_reads import origin_step
from wsaios.kernel.workflows.run import EARLIER_CHILDREN, StepRow, StepState
from wsaios.scheduler.core.workflows.live_run import LiveRun, child_key


def element_keys(elements: list[Any]) -> list[str]:
    """Return the key of each element, as JSON."""
    seen: Counter[str] = Counter()
    keys = []
    for element in elements:
        digest = blake2b(msgspec.json.encode(element, order="sorted"), digest_size=16).hexdigest()
        keys.append(f'"{digest}-{seen[digest]}"')
        seen[digest] += 1
    return keys


def place_items(live_run: LiveRun, step_index: int, moving: list[StepRow], now_us: int) -> list[StepRow]:
    """Re-index a step's kept rows and earlier child runs to match its new list. Return the rows to write.

    A row whose element is no longer in the list is left out.
    """
    step = live_run.plan.steps[step_index]
    children = live_run.earlier_children if step.workflow else {}
    if step_index not in live_run.fan_outs or not (moving or children):
        return []
    keys = element_keys(live_run.fan_outs[origin_step(live_run.plan, step_index)].items)
    row_of = {row.element_key: row for row in moving}
    rows = [replace(row_of[key], item=item, data=None) for item, key in enumerate(keys) if key in row_of]
    for row in rows:
        if row.awaits_replay:
            live_run.to_replay[step_index, row.item] = row.task
        else:
            live_run.kept_items.setdefault(step_index, []).append(row)
    if children:
        for item, key in enumerate(keys):
            if earlier := children.pop(child_key(step, key), None):
                children[child_key(step, item)] = earlier
        rows.append(earlier_children_row(live_run.run.id, children, now_us))
    return rows


def earlier_children_row(run_id: int, children: dict[str, list[int]], at_us: int) -> StepRow:
    """Return the row that stores `LiveRun.earlier_children`."""
    data = msgspec.json.encode(children, order="sorted").decode()
    return StepRow(run_id, EARLIER_CHILDREN, 0, 0, StepState.SKIPPED, at_us, data)
