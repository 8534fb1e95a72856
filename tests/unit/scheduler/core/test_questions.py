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


def question(step, *, event="reply", since=NOW, needs_key=False):
    return OpenWait(event, msgspec.Raw(b"5"), since, None, step, needs_key)


def addressed_step(name, waits, **fields):
    wait = addressed_wait(DeliverSignal(None, 1, name, b"1", **fields), waits, NOW)
    return wait and wait.step


def test_a_plain_event_goes_to_any_wait_unless_a_wait_for_that_event_needs_a_key():
    assert addressed_step("reply", [question("a/reply"), question("other", event="other", needs_key=True)]) is None
    with pytest.raises(NotAnAnswer, match="another question"):
        addressed_step("reply", [question("reply#2", needs_key=True)])


@pytest.mark.parametrize("fields", [{"key": "new"}, {"since": NOW}])
def test_a_key_or_a_time_addresses_the_only_question(fields):
    assert addressed_step("reply", [question("reply#2", needs_key=True)], **fields) == "reply#2"


def test_a_time_chooses_among_waits_that_need_no_key():
    earlier = NOW - timedelta(seconds=1)
    assert (
        addressed_step("reply", [question("a/reply"), question("b/reply", since=earlier)], since=earlier) == "b/reply"
    )


def test_only_a_steps_name_chooses_among_questions_that_began_together():
    waits = [question("a/reply", needs_key=True), question("b/reply", needs_key=True)]
    assert addressed_step("b/reply", waits) == "b/reply"
    with pytest.raises(NotAnAnswer, match="several of its waits"):
        addressed_step("reply", waits, key="new")
