"""After a look-up in a long list, its tenant's steps pause: briefly if it is alone, and longer beside other work."""

import json

import pytest

from tests.unit.scheduler.core.triggers.alarm import Alarm
from wsaios.kernel.ports.events import Act, Scope, Signal, StartRun
from wsaios.kernel.tasks.task import NewTask
from wsaios.kernel.workflows.run import NewRun
from wsaios.sdk.workflows import Workflow

LOOK_UP_US = 100_000
LOOK_UP = "${input.rows.filter(r, r.id == item)[0].id}"
ITEMS = 6
INPUT = json.dumps({"items": list(range(ITEMS)), "rows": [{"id": number} for number in range(2000)]})


class SlowCore(Alarm):
    """Its clock advances with each look-up."""

    def __init__(self):
        super().__init__()
        self.look_ups = 0
        finish = self.core.finish

        def finish_slowly():
            effects = finish()
            count = sum(b"looked_up" in payload.data for payload in effects.commit.payloads)
            self.look_ups += count
            self.now_us += count * LOOK_UP_US
            return effects

        self.core.finish = finish_slowly

    def start_for(self, tenant, **args):
        flow = Workflow("join", input={"items": {"type": "array"}, "rows": {"type": "array"}})
        flow.step("each", handler="echo", foreach="input.items", args=args)
        return self.ask(lambda token: StartRun(token, NewRun(flow.check(), INPUT, tenant=tenant)))

    def until_look_up(self, number):
        while self.look_ups < number:
            self.now_us = max(self.now_us, self.core.wake_us())
            self.step()


def test_a_run_that_is_alone_loses_less_than_a_tenth_of_its_time():
    rig = SlowCore()
    began_us = rig.now_us
    rig.start_for("a", looked_up=LOOK_UP)
    rig.until_look_up(ITEMS)
    assert 1 < (rig.now_us - began_us) / (ITEMS * LOOK_UP_US) < 1.1
    assert rig.started() == [{"looked_up": number} for number in range(ITEMS)]


@pytest.mark.parametrize("heavy_tenants", ["a", "aa", "ac"])
@pytest.mark.parametrize("caller", ["a", "b"])
def test_no_look_up_interrupts_a_call_and_all_runs_go_on_afterwards(heavy_tenants, caller):
    rig = SlowCore()
    for tenant in heavy_tenants:
        rig.start_for(tenant, looked_up=LOOK_UP)
    rig.until_look_up(3)
    rig.submit(NewTask("echo", b"{}", tenant=caller))
    for _ in range(30):
        rig.now_us += LOOK_UP_US // 40
        rig.step()
    assert rig.look_ups == 3
    rig.until_look_up(ITEMS * len(heavy_tenants))


def test_the_steps_of_other_tenants_start_during_a_pause():
    rig = SlowCore()
    rig.start_for("a", looked_up=LOOK_UP)
    rig.start_for("b", plain="${item}")
    assert rig.started() == [{"looked_up": 0}, *({"plain": number} for number in range(ITEMS))]


@pytest.mark.parametrize("verb", ["pause", "cancel"])
def test_a_run_that_is_stopped_during_a_pause_starts_nothing_more(verb):
    rig = SlowCore()
    run_id = rig.start_for("a", looked_up=LOOK_UP)
    rig.ask(lambda token: Act(token, verb, Scope("run", run_id)))
    rig.until(rig.now_us + 10 * LOOK_UP_US)
    assert rig.look_ups == 1
    assert rig.core.runs.next_us() is None


def test_a_run_that_starts_during_a_pause_misses_no_event():
    rig = SlowCore()
    rig.start_for("a", looked_up=LOOK_UP)
    flow = Workflow("approve")
    flow.step("first", wait_for={"event": "go"})
    flow.step("optional", handler="echo", when="false", depends_on=["first"])
    flow.step("second", wait_for={"event": "go"}, depends_on=["optional"])
    rig.ask(lambda token: StartRun(token, NewRun(flow.check(), "{}", tenant="a")))
    assert [rig.ask(lambda token: Signal(token, "go")) for _ in range(2)] == [1, 1]
    assert rig.look_ups == 1


def test_steps_that_do_not_pause_cannot_hold_back_the_others_for_ever():
    rig = SlowCore()
    rig.start_for("a", looked_up=LOOK_UP)
    flow = Workflow("approve", input={"items": {"type": "array"}, "rows": {"type": "array"}})
    flow.step("find", handler="echo", args={"looked_up": LOOK_UP.replace("item", "99")})
    flow.step("gate", wait_for={"event": "go"}, depends_on=["find"])
    for _ in range(3):
        rig.ask(lambda token: StartRun(token, NewRun(flow.check(), INPUT, tenant="a")))
    assert {"looked_up": 1} in rig.started()
