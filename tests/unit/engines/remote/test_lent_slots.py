"""On a worker that has a model, a call that waits with `keep_slot` lends its slot only to calls of models."""

import pytest
from msgspec.structs import replace

from tests.unit.engines.remote.members import call, member
from wsaios.engines.remote.calls import Calls
from wsaios.engines.remote.messages import Offer, Registration
from wsaios.kernel.ports.engine import Returned, SlotReleased
from wsaios.kernel.tasks.task import HandlerSpec

MODEL_CALL = replace(call(9), handler="model/chat")


def with_waiting_call(slots):
    worker = member(slots)
    worker.capacity.register(Registration(slots, {name: Offer(HandlerSpec(name, "")) for name in ("h", "model/chat")}))
    calls = Calls()
    calls.add(call(1)).assign(worker)
    calls.apply(worker, SlotReleased(1, 1, to_models=True))
    return worker, calls


@pytest.mark.parametrize("report", [Returned(1, 1), SlotReleased(1, 1)])
def test_a_function_gets_the_slot_only_when_the_call_ends_or_waits_for_a_function_too(report):
    worker, calls = with_waiting_call(1)
    assert worker.capacity.has_room(MODEL_CALL)
    assert not worker.capacity.has_room(call(2))
    calls.apply(worker, report)
    assert worker.capacity.has_room(call(2))


def test_a_waiting_call_and_its_model_take_one_slot_together():
    worker, calls = with_waiting_call(2)
    calls.add(MODEL_CALL).assign(worker)
    assert worker.capacity.has_room(call(2))
