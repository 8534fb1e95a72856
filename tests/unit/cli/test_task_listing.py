"""Which tasks ``wsaios task list --needs-attention`` selects."""

from types import SimpleNamespace

import pytest

from wsaios.cli.task.listing import tasks_that_need_attention

TASKS = [
    SimpleNamespace(id="failed", state="failed", has_lost_child=False, needs_attention=True),
    SimpleNamespace(id="row", state="failed", has_lost_child=False, needs_attention=False),
    SimpleNamespace(id="parent", state="failed", has_lost_child=True, needs_attention=True),
    SimpleNamespace(id="lost", state="lost", has_lost_child=False, needs_attention=True),
]


def listing(states, *, after, limit):
    return [] if after else [task for task in TASKS if task.state in states][:limit]


@pytest.mark.parametrize(
    "states, expected",
    [((), ["failed", "parent", "lost"]), (("failed",), ["failed"]), (("lost",), ["parent", "lost"])],
)
def test_a_function_whose_child_was_lost_counts_as_lost(states, expected):
    assert [task.id for task in tasks_that_need_attention(listing, states, None, 50)] == expected
