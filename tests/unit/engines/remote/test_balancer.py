"""Balancing and placement, without servers."""

import heapq
from collections import Counter

import pytest

from wsaios.engines.remote.balancer import Balancer
from wsaios.engines.remote.capacity import Capacity
from wsaios.engines.remote.messages import Load, Offer, Registration
from wsaios.engines.remote.supply import Supply, supply_of
from wsaios.kernel.ports.engine import Attempt, Work
from wsaios.kernel.tasks.limit import Limit, amounts
from wsaios.kernel.tasks.task import HandlerSpec


def worker(name, slots=1000, handlers=("h",), limit=None, **offered):
    offers = {each: Offer(HandlerSpec(each, "", limit=limit)) for each in handlers}
    return Capacity(name, Registration(slots, offers, **offered))


def call(key="", resources=None, handler="h"):
    return Work(handler, "remote", [Attempt(1, 1, 1, 0, b"", "")], resources=amounts(resources or {}), key=key)


def place(balancer, work, workers):
    suitable = [each for each in workers if each.suits(work)]
    chosen = next(balancer.choices(work, suitable), None) if suitable else None
    if chosen is not None:
        chosen.take(work)
        chosen.busy += 1
    return chosen and chosen.worker


def placed(method, workers, count):
    balancer = Balancer(method)
    return [place(balancer, call(), workers) for _ in range(count)]


def test_round_robin_takes_turns_whatever_the_weights_and_skips_full_workers():
    workers = [worker("a", weight=5), worker("b", slots=2), worker("c")]
    order = placed("round_robin", workers, 10)
    assert order[:6] == list("abcabc")
    assert Counter(order) == {"a": 4, "b": 2, "c": 4}


def test_weighted_interleaves_workers_in_proportion():
    assert "".join(placed("weighted", [worker("a", weight=5), worker("b"), worker("c")], 14)) == "aabacaa" * 2


def test_least_connections_fills_workers_in_proportion_to_their_slots_and_then_waits():
    workers = [worker("a", 10), worker("b", 30)]
    assert Counter(placed("least_connections", workers, 20)) == {"a": 5, "b": 15}
    assert placed("least_connections", workers, 21)[-1] is None


@pytest.mark.parametrize("method", ["least_connections", "consistent_hash", "load"])
def test_equally_free_workers_take_turns_when_each_call_ends_before_the_next(method):
    workers = [worker("a"), worker("b"), worker("c")]
    balancer = Balancer(method)
    assert "".join(next(balancer.choices(call(), workers)).worker for _ in range(6)) == "abcabc"


def test_turns_do_not_outweigh_a_loaded_model_or_a_shorter_queue():
    busy = worker("busy")
    busy.busy = 1
    warm = worker("warm")
    warm.load = Load(loaded=frozenset({"h"}))
    balancer = Balancer("least_connections")
    assert {next(balancer.choices(call(), [busy, worker("idle")])).worker for _ in range(3)} == {"idle"}
    assert {next(balancer.choices(call(), [worker("cold"), warm])).worker for _ in range(3)} == {"warm"}


def test_least_connections_nearly_reaches_the_ideal_makespan_with_unequal_workers():
    speeds = {"a": 1, "b": 1, "c": 4}
    workers = {name: worker(name, 4) for name in speeds}
    balancer, ends, now = Balancer("least_connections"), [], 0.0
    for _ in range(600):
        while (name := place(balancer, call(), workers.values())) is None:
            now, freed = heapq.heappop(ends)
            workers[freed].busy -= 1
        heapq.heappush(ends, (now + 1 / speeds[name], name))
    assert max(ends)[0] <= 1.05 * 600 / (4 * 6)


def test_load_feedback_prefers_the_idle_machine_until_its_own_calls_outweigh_that():
    busy, idle = worker("busy", 10), worker("idle", 10)
    busy.load, idle.load = Load(cpu=0.3, gpu=0.25), Load(cpu=0.1)
    assert placed("load", [busy, idle], 6) == ["idle"] * 5 + ["busy"]


def test_consistent_hashing_moves_only_the_keys_that_a_ninth_worker_takes():
    def owners(count):
        workers, balancer = [worker(f"w{n}") for n in range(count)], Balancer("consistent_hash")
        return [next(balancer.choices(call(f"key{n}"), workers)).worker for n in range(2000)]

    before, after = owners(8), owners(9)
    moved = [new for old, new in zip(before, after, strict=True) if old != new]
    assert set(moved) == {"w8"}
    assert len(moved) <= 0.15 * 2000
    assert min(Counter(after).values()) > 0.8 * 2000 / 9


def test_a_keys_call_waits_for_its_own_worker():
    workers, balancer = [worker("a", 1), worker("b", 1)], Balancer("consistent_hash")
    first = place(balancer, call("key"), workers)
    assert place(balancer, call("key"), workers) is None
    assert {first, place(balancer, call(), workers)} == {"a", "b"}


@pytest.mark.parametrize("method", ["round_robin", "weighted", "least_connections", "consistent_hash", "load"])
def test_a_call_needs_its_handler_labels_and_resources_and_prefers_a_loaded_model(method):
    warm = worker("warm", 2)
    warm.load = Load(cpu=1.0, loaded=frozenset({"h"}))
    workers = [worker("other", handlers=["x"]), worker("eu", labels={"zone": "eu"}, resources={"mb": 3}), warm]
    balancer = Balancer(method)
    assert place(balancer, call("k", {"zone=eu": 1}), workers) == "eu"
    assert place(balancer, call("k", {"zone=us": 1}), workers) is None
    assert [place(balancer, call("k", {"mb": 2}), workers) for _ in range(2)] == ["eu", None]
    assert [place(balancer, call(), workers) for _ in range(3)] == ["warm", "warm", "eu"]


@pytest.mark.parametrize("method", ["round_robin", "weighted", "least_connections", "load"])
def test_calls_placed_together_go_where_they_would_go_one_by_one(method):
    def workers():
        made = [worker(f"w{n}", 1 + n % 4, weight=1 + n % 3) for n in range(12)]
        for n, each in enumerate(made):
            each.load = Load(cpu=n % 5 / 5, loaded=frozenset({"h"} if n % 6 == 1 else ()))
        return made

    together = []
    for chosen in Balancer(method).choices(call(), workers()):
        chosen.busy += 1
        together.append(chosen.worker)
    assert [*together, None] == placed(method, workers(), 31)


def test_fractions_share_a_gpu_and_whole_ones_get_their_own():
    machine, balancer = worker("w", resources={"gpu": 3}), Balancer("least_connections")
    works = [call(resources={"gpu": amount}) for amount in (0.5, 2, 0.5)]
    assert [place(balancer, each, [machine]) for each in works] == ["w"] * 3
    assert [each.attempts[0].gpus for each in works] == [(0,), (1, 2), (0,)]
    machine.release(works[0])
    assert not machine.has_room(call(resources={"gpu": 1}))
    machine.release(works[2])
    assert machine.has_room(call(resources={"gpu": 1}))


def test_a_handler_is_limited_to_what_its_workers_can_run():
    workers = [worker("a", 2, ["all", "few"]), worker("b", 100, ["all"])]
    workers += [worker(name, 8, ["model"], Limit("handler:model", {"tasks": 1})) for name in "cd"]
    supply = supply_of(workers, 0, Supply())
    limits = {name: offer.spec.limit.running["tasks"] for name, offer in supply.handlers.items()}
    assert (supply.slots, limits) == (118, {"all": 102, "few": 2, "model": 2})
    assert supply_of(workers[1:2], 0, supply).handlers["all"].spec.limit is None
    assert [place(Balancer("load"), call(handler="model"), workers) for _ in range(3)] == ["c", "d", None]


def test_a_lane_keeps_enough_of_a_resource_for_what_an_absent_worker_could_run():
    small, large = worker("small", resources={"gpu": 1}), worker("large", resources={"gpu": 4})
    both = supply_of([small, large], 0, Supply())
    assert (both.resources, supply_of([small], 0, both).resources) == ({"gpu": 5}, {"gpu": 4})
