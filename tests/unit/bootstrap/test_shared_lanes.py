from wsaios.bootstrap.shared_lanes import SharedLanes
from wsaios.engines.remote.supply import Supply
from wsaios.kernel.tasks.task import LaneSpec


def offering(*handlers):
    return Supply(2, handlers=dict.fromkeys(handlers))


def test_handlers_stay_in_the_leader_until_workers_offer_all_of_them_in_every_lane():
    lanes = {name: LaneSpec(name, 2) for name in ("default", "thread")}
    shared = SharedLanes(lanes, ["fetch", "resize"], {"fetch", "resize", "model/chat"})
    shared.keep_in_leader({"default": ["fetch", "resize"], "thread": ["resize"]})
    for lane, supply in (("default", offering("fetch")), ("thread", offering("resize"))):
        shared.supplied(lane, supply)
        assert shared.runs_in_leader
        assert shared.registration(lane).sharing.on_workers == set()

    shared.supplied("default", offering("fetch", "resize"))
    assert not shared.runs_in_leader
    shared.supplied("default", Supply())
    assert shared.registration("thread").sharing.on_workers == {"fetch", "resize"}
