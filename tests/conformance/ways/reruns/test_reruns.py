"""Running again: no finished effect is repeated or skipped without a question."""

import pytest

from tests.conformance.ways.reruns.ways import NIGHT, TABLE

pytestmark = pytest.mark.slow

BACKFILLS = ("backfill_of_task", "backfill_of_run")
NEW_WORK = (*BACKFILLS, "repeated_workflow_command", "workflow_command_after_another_order")
WORKFLOW_RETRIES = ("retry_of_steps", "retry_of_function", "retry_of_elements", "retry_of_child_run")
NEW_WORK_ASKS = {
    **dict.fromkeys(BACKFILLS, "retry.*failed=.skip.*failed=.restart"),
    "repeated_workflow_command": "repeat what 'child/reserve'.*workflow retry.*--fresh",
    "corrected_workflow_command": "repeat what 'reserve'.*publish.*workflow retry .* --latest.*--fresh",
    "workflow_command_after_another_order": "repeat what 'reserve'.*workflow retry.*--fresh",
}
ASKS_NOTHING = {
    "automatic_retry": "nobody is there to answer",
    "repeated_batch_command": "with an answer, it is retry_failed",
    "regenerate": "the model decides what the new turn does",
}


@TABLE.promise(
    holds=[
        *("automatic_retry", "task_replay", "retry_failed", "regenerate"),
        *("retry_of_steps", "retry_of_elements", "retry_of_child_run"),
    ],
    refused={"repeated_batch_command": "--retry-failed", "retry_of_function": "keep_steps", **NEW_WORK_ASKS},
)
def test_a_finished_effect_is_not_repeated(way, failed_booking):
    booking = failed_booking(way, releases=False)
    booking.again()
    assert booking.effects == ["reserve", "jam", "issue"]


@TABLE.promise(
    refused={
        "automatic_retry": "stays failed",
        "task_replay": "went on.*keep_steps.*from_step",
        "repeated_batch_command": "--retry-failed",
        "retry_failed": "--keep-steps",
        "retry_of_steps": "went on to 'release'.*keep_steps.*from_step=.reserve",
        "retry_of_function": 'keep_steps.*from_step="book"',
        "retry_of_elements": "went on to 'release'.*keep_steps.*from_step=.issue",
        "retry_of_child_run": "went on to 'child/release'.*keep_steps.*start a new run",
        **NEW_WORK_ASKS,
    },
    not_applicable={"regenerate": "the model reads what the old turn has undone"},
)
def test_an_undone_effect_is_not_skipped(way, failed_booking):
    booking = failed_booking(way, releases=True)
    booking.again()
    assert booking.effects == ["reserve", "jam", "release", "reserve", "issue"]


@TABLE.promise(
    holds=["task_replay", "retry_failed", "corrected_workflow_command", *WORKFLOW_RETRIES],
    not_applicable=ASKS_NOTHING | dict.fromkeys(NEW_WORK, "it leaves carrying on to a retry"),
)
def test_it_carries_on_if_the_user_says_so(way, failed_booking):
    booking = failed_booking(way, releases=True)
    booking.again("carry on")
    assert booking.effects == ["reserve", "jam", "release", "issue"]


@TABLE.promise(
    holds=[
        *("task_replay", "retry_of_steps", "retry_of_function", "retry_of_elements"),
        *("corrected_workflow_command", *NEW_WORK),
    ],
    not_applicable={
        **ASKS_NOTHING,
        "retry_failed": "a row starts over through task_replay",
        "retry_of_child_run": "a child starts over only in a new run",
    },
)
def test_it_starts_over_if_the_user_says_so(way, failed_booking):
    booking = failed_booking(way, releases=True)
    booking.again("start over")
    assert booking.effects == ["reserve", "jam", "release", "reserve", "issue"]


def test_a_backfill_leaves_a_failed_time_out_if_the_user_says_so(failed_booking):
    booking = failed_booking("backfill_of_task", releases=False)
    assert booking.client.triggers.backfill(booking.name, NIGHT, failed="skip") == []
