"""A failed turn after which its chat has gone on keeps its error, and needs no attention."""

import pytest

from tests.integration.server.chats.helpers import ask, send, turns
from tests.integration.server.service.helpers import finished, ok, problem
from tests.polling import until


def reported(http):
    """Return how the list of what needs attention counts the failed tasks, and which it names."""
    items = [item for item in ok(http.get("/attention"))["items"] if item["kind"] == "failed_tasks"]
    return [(item["what"].partition(" that failed")[0], item["work"]) for item in items]


def attempts(http, task):
    finished(http, f"/tasks/{task}")
    return [change["to_state"] for change in ok(http.get(f"/tasks/{task}/history"))["items"]].count("failed")


@pytest.mark.parametrize("fails_first", [True, False])
def test_only_the_last_failed_turn_needs_attention(http, fails_first):
    first = send(http, "c", "Hello" if fails_first else "think")
    earlier = send(http, "c", "fail")
    if fails_first:
        until(lambda: reported(http) == [("support has 1 task", [earlier])])
    last = send(http, "c", "fail")
    if not fails_first:
        ok(http.post(f"/tasks/{first}/cancel", json={}))
    finished(http, f"/tasks/{last}")
    until(lambda: reported(http) == [("support has 1 task", [last])])
    status = ok(http.get(f"/tasks/{earlier}"))
    assert (status["replayable"], status["needs_attention"]) == (False, False)

    ask(http, "c", "Hello")
    until(lambda: reported(http) == [])


def test_a_replay_skips_the_earlier_turn(served, http):
    earlier = ask(http, "c", "fail")["id"]
    last = ask(http, "c", "fail")["id"]
    assert "the chat has gone on" in problem(http.post(f"/tasks/{earlier}/replay", json={}), 409)["detail"]
    ok(served.http.post("/lanes/default/replay", json={}))
    assert (attempts(http, earlier), attempts(http, last)) == (1, 2)
    assert "no luck" in turns(http, "c")[0]["error"]
