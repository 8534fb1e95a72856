"""The table of `wsaios trigger list`."""

import pytest

from wsaios.cli.trigger.views import trigger_lines
from wsaios.kernel.reports.views import moment
from wsaios.kernel.workflows.trigger import OnCron, Skipping, StartTask, TriggerSpec, TriggerView


@pytest.mark.parametrize("queued, state", [(True, "active, queueing"), (False, "active, skipping")])
def test_a_stuck_trigger_with_a_queue_shows_what_happens_to_new_firings(queued, state):
    # The queue is either a backfill's, or left over from when the overlap was "queue".
    spec = TriggerSpec("nightly", OnCron("0 2 * * *"), StartTask("load"), overlap="skip")
    skipping = Skipping("nightly", "task_1", "paused", firings=1, queued=queued)
    view = TriggerView("nightly", spec, "active", moment(0), waiting=2, skipping=str(skipping))

    assert state in "\n".join(trigger_lines([view]))
