"""What a model's adaptive limit learns from overloads and outages, and what it leaves to online calls."""

import pytest

from tests.unit.scheduler.core.dispatch.limit_rig import task, view
from tests.unit.scheduler.rig import Rig
from wsaios.config.sections.models import ModelConfig
from wsaios.inference.serving.online_share import online_calls
from wsaios.kernel.ports.engine import Cause, Ended, Verdict
from wsaios.kernel.ports.events import Reported
from wsaios.kernel.tasks.limit import Learn, Limit
from wsaios.kernel.tasks.task import Failure, HandlerSpec, LaneSpec

LIMIT = "handler:chat"
ROW = task("chat", priority=-50)
CHAT = task("chat", priority=100)


class Service:
    """A handler whose test says how each call ends."""

    def __init__(self, reserved=0, running=8):
        limit = Limit(LIMIT, {"tasks": running}, learn=Learn(start=running, most=running))
        spec = HandlerSpec("chat", "default", limit=limit, reserved_share=reserved / running)
        self.rig = Rig((LaneSpec("default", 100), spec))
        self.calls = self.rig.works
        self.logged = []

    @property
    def allowed(self):
        return view(self.rig, LIMIT).allowed

    def end(self, cause=None, *, place=0, count=1):
        """End `count` calls in one step: with success, or refused for this cause."""
        self.rig.now_us += 1000
        attempts = [self.calls.pop(place).attempts[0] for _ in range(count)]
        refusal = {"verdict": Verdict.REFUSED, "failure": Failure("ApiError", "no"), "cause": cause}
        outcome = {"verdict": Verdict.SUCCEEDED, "result": b"1"} if cause is None else refusal
        effects = self.rig.step(Reported(None, [Ended(one.task, one.fence, **outcome) for one in attempts]))
        self.logged += [fields["running"] for _, fields in effects.warnings]

    def refuse_all(self):
        while self.calls:
            self.end(Cause.OVERLOAD)

    def wait(self, seconds):
        self.rig.now_us += round(seconds * 1e6)
        self.rig.step()


@pytest.mark.parametrize("reserved", [0, 1, 4])
def test_an_outage_is_probed_by_one_call_at_a_time_and_leaves_the_limit_as_it_was(reserved):
    service = Service(reserved)
    service.rig.submit(*[ROW] * 200)
    service.refuse_all()
    service.wait(1)
    service.refuse_all()
    for _ in range(5):
        service.wait(1)
        assert (len(service.calls), service.allowed) == (1, 8)
        service.refuse_all()
    service.wait(1)
    service.end()
    assert len(service.calls) == 8 - reserved
    assert service.logged[-1] == 8


def test_the_other_calls_follow_a_probe_that_is_not_refused_although_it_has_not_ended():
    service = Service()
    service.rig.submit(*[ROW] * 200)
    service.refuse_all()
    service.wait(1)
    assert service.rig.step().wake_us <= service.rig.now_us + 1_000_000
    service.wait(1)
    assert len(service.calls) == 8


def test_calls_that_are_all_refused_in_one_step_are_an_outage():
    service = Service()
    service.rig.submit(*[ROW] * 8)
    service.end(Cause.OVERLOAD, count=8)
    assert (service.allowed, service.logged) == (8, [])


def test_one_refusal_of_a_lone_call_pauses_nothing():
    service = Service()
    service.rig.submit(CHAT)
    service.end(Cause.OVERLOAD)
    service.rig.submit(*[CHAT] * 8)
    assert len(service.calls) == 8


def test_a_server_that_finishes_its_calls_before_it_reloads_gets_its_limit_back():
    service = Service()
    service.rig.submit(*[ROW] * 200)
    service.end(Cause.OVERLOAD, place=-1)
    for _ in range(7):
        service.end()
    assert service.allowed < 8
    service.refuse_all()
    assert service.allowed == 8


def test_an_overload_beside_calls_that_succeed_lowers_the_limit_and_a_later_outage_does_not_raise_it():
    service = Service()
    service.rig.submit(*[ROW] * 200)
    service.end(Cause.OVERLOAD, place=-1)
    assert (service.allowed, service.logged) == (4, [4])
    for _ in range(8):
        service.end()
    learned = service.allowed
    service.refuse_all()
    assert service.allowed == learned < 8


def test_a_rate_limit_for_every_call_is_no_outage():
    service = Service()
    service.rig.submit(*[ROW] * 200)
    while service.calls:
        service.end(Cause.RATE_LIMIT)
    assert service.allowed == 1


def test_the_reserved_calls_stay_free_after_a_cut_even_beside_rows_that_started_before_it():
    service = Service(reserved=4)
    service.rig.submit(*[ROW] * 200)
    service.end(Cause.RATE_LIMIT)
    assert (service.allowed, len(service.calls)) == (6, 3)
    service.rig.submit(*[CHAT] * 6)
    assert len(service.calls) == 3 + 4


def test_reserved_calls_that_nobody_uses_do_not_slow_a_batch_at_a_server_with_fewer_slots():
    slots = 6

    def finished_rows(reserved):
        service = Service(reserved, running=16 + reserved)
        service.rig.submit(*[ROW] * 400)
        finished = 0
        for _ in range(40):
            service.wait(1)
            for _ in range(min(slots, len(service.calls))):
                while len(service.calls) > slots:
                    service.end(Cause.RATE_LIMIT, place=-1)
                service.end()
                finished += 1
        return finished

    assert finished_rows(reserved=32) >= 0.95 * finished_rows(reserved=0)


def test_a_refusal_halves_the_limit_when_chats_use_the_reserved_calls():
    service = Service(reserved=2)
    service.rig.submit(*[CHAT] * 8)
    service.end(Cause.RATE_LIMIT)
    assert service.allowed == 4


@pytest.mark.parametrize("running, reserved", [(1, 0), (3, 0), (4, 1), (15, 1), (16, 2), (32, 4)])
def test_a_model_on_a_server_reserves_an_eighth_and_at_least_one_of_four(running, reserved):
    assert online_calls(ModelConfig(), running, remote=True) == reserved
    assert online_calls(ModelConfig(online_reserved=0), running, remote=True) == 0
    assert online_calls(ModelConfig(), running, remote=False) == 0
