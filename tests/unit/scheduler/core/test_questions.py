"""Which open wait an event is addressed to."""

from datetime import UTC, datetime, timedelta

import msgspec
import pytest

from wsaios.kernel.ports.durable_events import DeliverSignal
from wsaios.scheduler.core.durable.questions import NotAnAnswer, OpenWait, addressed_wait

NOW = datetime(2027, 1, 5, tzinfo=UTC)


@pytest.mark.parametrize(
    "step, show, is_addressed", [("reply#2", b"5", True), ("reply#2", b"null", False), ("reply", b"5", False)]
)
def test_a_steps_name_addresses_only_a_question_that_is_not_named_like_its_event(step, show, is_addressed):
    wait = OpenWait("reply", msgspec.Raw(show), NOW, None, step)

    assert addressed_wait(DeliverSignal(None, 1, step, b"1"), [wait], NOW) is (wait if is_addressed else None)


def test_since_does_not_answer_a_wait_whose_timeout_has_passed():
    wait = OpenWait("reply", msgspec.Raw(b"5"), NOW, NOW, "reply")
    event = DeliverSignal(None, 1, "reply", b"1", since=NOW)

    assert addressed_wait(event, [wait], NOW) is wait
    with pytest.raises(NotAnAnswer, match="no unanswered wait"):
        addressed_wait(event, [wait], NOW + timedelta(seconds=1))
