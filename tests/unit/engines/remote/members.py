"""Workers and calls, as a remote lane records them."""

from tests.unit.engines.remote.lanes import works
from wsaios.engines.remote.messages import Heartbeat, Load, Offer, Registration
from wsaios.engines.remote.roster import Member
from wsaios.kernel.tasks.task import HandlerSpec


def call(number, deaths=0):
    (work,) = works(number)
    work.worker_deaths = deaths
    return work


def member(slots):
    offer = Registration(slots, {"h": Offer(HandlerSpec("h", ""))})
    return Member("w", (1, 1), Heartbeat(offer, Load(), "active", 0, 0, 0, hears=True), lambda _: None)
