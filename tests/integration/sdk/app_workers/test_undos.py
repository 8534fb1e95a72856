"""One booking is cancelled in 19 situations, with real kills. Its seat is freed exactly once in each."""

import os
import shutil
import signal
from itertools import product
from pathlib import Path

import pytest

from tests.polling import until

pytestmark = [pytest.mark.slow, pytest.mark.regression]
FUNCTIONS = ("coroutine", "regular")
STATES = {"event": "pending", "sleep": "pending", "exception": "retrying"}
"""The places at which a booking leaves memory. At the others it blocks."""


class Bookings:
    def __init__(self, site):
        shutil.copy(Path(__file__).with_name("booking_app.py"), site.folder)
        self.site = site
        self.tasks = {}

    def worker(self, app="scheduler"):
        return self.site.start("work", "--app", f"booking_app:{app}").wait_for("working on")

    def effects(self, seat):
        calls = (name.partition(":") for name, _ in self.site.calls(""))
        return [effect for effect, _, its_seat in calls if its_seat == seat and effect != "stop"]

    def begin(self, situation, places, functions=FUNCTIONS):
        """Start bookings, wait until each has got to its place, and return their seats."""
        seats = {
            f"{function}-{situation}-{place}".replace(" ", "-"): (function, place)
            for function, place in product(functions, places)
        }
        for seat, (function, place) in seats.items():
            self.tasks[seat] = self.site.client.submit(function, {"seat": seat, "place": place})
        for seat, (_, place) in seats.items():
            until(lambda seat=seat, place=place: self.is_at(seat, place))
        return list(seats)

    def is_at(self, seat, place):
        return self.tasks[seat].status().state == STATES[place] if place in STATES else self.site.calls(f"stop:{seat}")

    def cancel(self, seats):
        for seat in seats:
            self.tasks[seat].cancel()
            (self.site.folder / f"cancelled {seat}").touch()

    def assert_freed(self, seats):
        for seat in seats:
            until(lambda seat=seat: self.tasks[seat].steps()[0].state == "succeeded")
        assert {seat: self.effects(seat) for seat in seats} == {seat: ["hold", "free"] for seat in seats}


@pytest.mark.parametrize("is_remote", [False, True])
def test_the_seat_is_freed_in_every_situation(site, is_remote):
    bookings = Bookings(site)
    if is_remote:
        bookings.worker("without_handlers")
    worker = bookings.worker()

    alive = bookings.begin("alive", ["holding", "step", "own code", "event", "sleep"])
    failed = bookings.begin("failed", ["exception"])
    pooled = bookings.begin("killed", ["step"], ["pool"])
    bookings.cancel(alive + failed + pooled)
    bookings.assert_freed(alive + failed + pooled)

    killed = bookings.begin("killed", ["step", "own code"])
    deployed = bookings.begin("deployed", ["event"])
    worker.kill()
    (site.folder / "deployed").touch()
    bookings.cancel(killed + deployed)
    bookings.worker()

    assert len(bookings.tasks) == 19
    bookings.assert_freed(bookings.tasks)


def test_the_next_leader_waits_for_a_step_that_has_outlived_the_last_one(sqlite_site):
    bookings = Bookings(sqlite_site)
    leader = bookings.worker("without_handlers")
    worker = bookings.worker()
    [seat] = bookings.begin("adopted", ["holding"], ["regular"])
    os.killpg(worker.pid, signal.SIGSTOP)
    leader.kill()
    bookings.tasks[seat].cancel()
    os.killpg(worker.pid, signal.SIGCONT)
    sqlite_site.run("free", {"seat": "other"})
    (sqlite_site.folder / f"cancelled {seat}").touch()
    bookings.assert_freed([seat])
