"""Calls that are left on a server, whose clock is not that of the client."""

from wsaios.definitions.calls import TaskBuilder
from wsaios.definitions.intake import intake_from_task, intake_task, task_from_intake
from wsaios.kernel.tasks.task import NewTask

AT_US = 1_700_000_000_000_000


def test_a_delay_counts_from_when_the_task_was_put_in_the_intake() -> None:
    left = intake_task(TaskBuilder(1000), "mail", b"{}", {"delay_s": 5})
    assert left.due_us(AT_US) == AT_US + 5_000_000
    assert task_from_intake(left, None, 1000, AT_US).due_us == AT_US + 5_000_000


def test_a_time_stays_what_it_is() -> None:
    for left in (
        intake_task(TaskBuilder(1000), "mail", b"{}", {"run_at": 7}),
        intake_from_task(NewTask("mail", b"{}", due_us=7_000_000)),
    ):
        assert task_from_intake(left, None, 1000, AT_US).due_us == 7_000_000
