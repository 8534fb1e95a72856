"""A program's pickle of a standalone component has the attributes of the release that wrote it."""

from wsaios import GoalQueue, StateStore
from wsaios.search.standalone import Search


def test_a_goal_queue_and_a_state_store_keep_the_names_of_their_attributes():
    assert {"_goals", "_order"} <= vars(GoalQueue()).keys()
    assert {"_tree", "_chain", "_recent", "_mark"} <= vars(StateStore()).keys()


def test_a_search_continues_from_trials_that_are_plain_tuples():
    search = Search({"x": ["a", "b", "c"]}, size=2)
    vars(search)["_trials"] = [({"x": "a"}, 1.0), ({"x": "b"}, None)]
    assert search.ask() == {"x": "c"}
