"""The goal queue against a plain model, and the validation of goal options."""

from datetime import datetime

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from wsaios import GoalQueue, errors
from wsaios.scheduler.expressions import Cel

ENDED = {"expired", "abandoned"}


class QueueAgainstList(RuleBasedStateMachine):
    """The model is a dict in order of arrival."""

    def __init__(self):
        super().__init__()
        self.stored, self.model = {}, {}
        self.restart()

    @rule()
    def restart(self):
        self.queue = GoalQueue(sink=lambda change: self.stored.update({change.key: change.value}))
        self.queue.load(list(self.stored.items()))

    @rule(desc=st.sampled_from("abcd"), priority=st.integers(0, 2), level=st.none() | st.integers(0, 2))
    def add(self, desc, priority, level):
        goal = self.queue.add(desc, priority, **({} if level is None else {"metric": "m", "target": level}))
        known = self.model.get(goal, {"state": "active", "target": None})
        if known["state"] in ENDED:
            known = self.model.pop(goal) | {"state": "active"}
        self.model[goal] = known | {"priority": priority} | ({} if level is None else {"target": level})

    @precondition(lambda self: self.model)
    @rule(data=st.data(), verb=st.sampled_from(["pause", "resume", "finish", "reached", "expired"]))
    def change(self, data, verb):
        goal = data.draw(st.sampled_from(sorted(self.model)))
        state = self.model[goal]["state"]
        if verb in {"pause", "resume"} and state in ENDED:
            with pytest.raises(errors.NotPossible):
                getattr(self.queue, verb)(goal)
        elif verb in {"reached", "expired"}:
            self.queue.mark(goal, verb)
        else:
            getattr(self.queue, verb)(goal)
        if state not in ENDED:
            after = {"pause": "paused", "resume": "active" if state == "paused" else state, "finish": "abandoned"}
            self.model[goal]["state"] = after.get(verb, verb)

    @invariant()
    def agrees(self):
        ordered = sorted(self.model, key=lambda goal: -self.model[goal]["priority"])
        assert [goal.id for goal in self.queue.open()] == [g for g in ordered if self.model[g]["state"] not in ENDED]
        first = next((goal for goal in ordered if self.model[goal]["state"] == "active"), None)
        assert (self.queue.get_next() or {}).get("id") == first
        shown = {each["id"]: {key: each[key] for key in ("state", "target", "priority")} for each in self.queue.all()}
        assert shown == self.model


TestQueueAgainstList = QueueAgainstList.TestCase
TestQueueAgainstList.settings = settings(max_examples=40, stateful_step_count=25, derandomize=True, deadline=None)


def with_param(value):
    return {"strategies": [{"actions": ["a"], "params": {"x": value}}]}


@pytest.mark.parametrize(
    "options, message",
    [
        ({"metrik": "a"}, "goal metrik: unknown option"),
        ({"direction": "high"}, "give up or down"),
        ({"target": 1}, "needs a metric"),
        ({"metric": "a", "target": float("nan")}, "goal target"),
        ({"metric": "a + 1"}, "write state.KEY"),
        ({"weight": 0}, "goal weight"),
        ({"budget": {"dollars": 1}}, "seconds, tokens or cost"),
        ({"deadline": datetime(2030, 1, 1)}, "time zone"),  # noqa: DTZ001  # the mistake
        ({"strategies": [{"action": "a"}]}, "unknown key 'action'"),
        ({"strategies": [{"actions": "a"}]}, "list of handler names"),
        ({"strategies": [{"actions": ["a"], "workflow": "w"}]}, "either"),
        (with_param({"low": 2, "high": 1}), "x: low must not be above high"),
        (with_param({"low": 0, "high": 1, "log": True}), "low must be above 0"),
        (with_param({"min": 0}), "unknown field `min`"),
        (with_param([]), "at least one choice"),
    ],
)
def test_an_invalid_option_is_named_and_adds_nothing(options, message):
    queue = GoalQueue(expressions=Cel())
    with pytest.raises(errors.InvalidInput, match=message):
        queue.add("goal", **options)
    assert queue.all() == []
