"""Cancelling a durable function whose worker has died, before any leader knows that."""

import os
import signal

import pytest

from tests.polling import until
from wsaios.scheduler.core.durable.unfinished import NOT_CLEANED_UP

pytestmark = [pytest.mark.slow, pytest.mark.regression]


def book(site, **arguments):
    """Start a booking, and return its task and the process id of its worker."""
    task = site.client.submit("book", {"name": "gate-0", **arguments})
    until(lambda: site.calls("gate"))
    return task, site.calls("seat-held")[-1][1]


def book_on_standby(site, standby):
    """Like `book`, while another task keeps the leader busy."""
    site.workers(2)
    site.hold("hold_async", "busy", 1)
    if site.calls("busy") == [("busy-0", standby.pid)]:
        site.release("busy")
        site.hold("hold_async", "leader", 1)
    task, worker = book(site)
    assert worker == standby.pid
    return task


def clean_up_tasks(site):
    return [task for task in site.client.tasks(handler="book") if task.state != "cancelled"]


def test_the_next_leader_cleans_up_a_waiting_function_that_was_cancelled_without_one(site):
    worker = site.copy()
    task, _ = book(site)
    worker.kill()
    task.cancel()
    site.copy()
    until(lambda: [task.state for task in clean_up_tasks(site)] == ["succeeded"])
    assert [name for name, _ in site.calls("seat")] == ["seat-held", "seat-freed"]


def test_the_next_leader_warns_if_such_a_function_was_not_at_a_step(sqlite_site):
    site = sqlite_site
    worker = site.copy()
    task, _ = book(site, waits=False)
    worker.kill()
    task.cancel()
    site.copy().wait_for(NOT_CLEANED_UP)
    assert not clean_up_tasks(site)


def test_a_waiting_function_cleans_up_if_its_worker_dies_without_hearing_of_the_cancellation(sqlite_site):
    site = sqlite_site
    leader = site.copy()
    standby = site.copy()
    task = book_on_standby(site, standby)
    os.killpg(standby.pid, signal.SIGSTOP)
    task.cancel()
    standby.kill()
    assert until(lambda: site.calls("seat-freed")) == [("seat-freed", leader.pid)]


def test_a_function_that_has_outlived_its_leader_cleans_up_once(sqlite_site):
    site = sqlite_site
    leader = site.copy()
    standby = site.copy()
    task = book_on_standby(site, standby)
    os.killpg(standby.pid, signal.SIGSTOP)
    leader.kill()
    task.cancel()
    os.killpg(standby.pid, signal.SIGCONT)
    until(lambda: site.calls("seat-freed"))
    until(lambda: not site.client.tasks(["pending", "ready", "running"], handler="book"))
    assert site.calls("seat-freed") == [("seat-freed", standby.pid)]
    assert NOT_CLEANED_UP not in standby.output
