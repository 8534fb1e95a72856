"""Which workers may run a call, and what the scheduler makes of workers whose handlers differ."""

import msgspec
import pytest

from wsaios.engines.remote.capacity import Capacity
from wsaios.engines.remote.matching import matching, needs_of
from wsaios.engines.remote.messages import Offer, Registration
from wsaios.engines.remote.supply import Supply, supply_of
from wsaios.kernel.ports.engine import Attempt, Work
from wsaios.kernel.tasks.task import Codec, HandlerSpec


def worker(name, handler="work", *, fields=(), release="1", started_s=0.0, **spec):
    offer = Offer(HandlerSpec(handler, "lane", **spec), {"properties": {each: {} for each in fields}})
    return Capacity(name, Registration(1, {handler: offer}, release=release, started_s=started_s))


def chosen(workers, *rows, handler="work", codec=Codec.JSON):
    encode = msgspec.json.encode if codec == Codec.JSON else msgspec.msgpack.encode
    work = Work(handler, "lane", [Attempt(1, 1, 1, codec, encode(row), "") for row in rows])
    found, reason = matching(handler, needs_of(work), workers)
    return [each.worker for each in found] or reason


@pytest.mark.parametrize("codec", [Codec.JSON, Codec.MSGPACK])
def test_a_worker_must_accept_every_argument_and_require_no_other(codec):
    old = worker("old", required=("a",), accepts=frozenset("a"))
    new = worker("new", required=("a", "b"), accepts=frozenset("ab"))
    assert chosen([old, new, worker("any")], {"a": 1}, codec=codec) == ["old", "any"]
    assert chosen([old, new], {"a": 1, "b": 2}, codec=codec) == ["new"]
    assert "takes the argument 'b'" in chosen([old], {"a": 1, "b": 2}, codec=codec)
    assert "runs without the argument 'b'" in chosen([new], {"a": 1}, codec=codec)
    assert chosen([old, new], ["the result of an earlier stage"], codec=codec) == ["old", "new"]


def test_rows_avoid_a_worker_that_would_ignore_a_field_of_another_version():
    workers = [worker("old", fields="a", batched=True), worker("new", fields="ab", batched=True)]
    assert chosen(workers, {"a": 1, "unused": 2}) == ["old", "new"]
    assert chosen(workers, {"a": 1}, {"a": 1, "b": 2}) == ["new"]


def test_the_worker_that_started_last_describes_a_handler_whatever_the_order_of_joining():
    workers = [worker("new", required=("b",), started_s=2), worker("old", required=("a",), started_s=1)]
    for order in (workers, workers[::-1]):
        assert supply_of(order, 0, Supply()).handlers["work"].spec.required == ("b",)


def test_the_answers_of_mixed_models_belong_to_neither():
    old, new = (worker(name, "model/m", fingerprints=(name,)) for name in ("old", "new"))
    assert supply_of([new, new], 0, Supply()).handlers["model/m"].spec.fingerprints == ("new",)
    assert not {"old", "new"} & set(supply_of([old, new], 0, Supply()).handlers["model/m"].spec.fingerprints)
