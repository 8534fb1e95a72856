"""What a wait shows, what its answer is decoded to, and which waits a replay asks again."""

from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, Literal, TypedDict
from uuid import UUID, uuid4

import msgspec
import pytest
from pydantic import BaseModel, Field, RootModel

from wsaios.engines.invoke.durable.replay.approvals import PendingApprovals, is_outdated, shown_by
from wsaios.engines.invoke.durable.replay.set_order import with_sorted_sets
from wsaios.engines.invoke.durable.results import data_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.durable import DISCARD, StepRecord


@dataclass
class Mail:
    to: set[int]


class Verdict(BaseModel):
    approved: bool


def answered(name="approval", show=None, data=None):
    step = StepRecord(name, "wait_for", "succeeded", result=msgspec.json.encode(data), typed=True)
    step.fingerprint = shown_by(show).fingerprint
    return step


@pytest.mark.parametrize(
    "plain, source, expected",
    [
        pytest.param([2, 1], {1, 2}, [1, 2], id="set"),
        pytest.param([2, 1], [2, 1], [2, 1], id="list"),
        pytest.param([2, 1], None, [2, 1], id="unknown source"),
        pytest.param([2, 1], {1}, [2, 1], id="set of another length"),
        pytest.param("ba", {"a", "b"}, "ba", id="set written as text"),
        pytest.param([2, 1], RootModel[set[int]]({1, 2}), [1, 2], id="root model"),
        pytest.param({"to": [2, 1]}, Mail({1, 2}), {"to": [1, 2]}, id="record"),
        pytest.param({"7": [2, 1]}, {7: {1, 2}}, {"7": [1, 2]}, id="numeric key"),
        pytest.param({"a": [2, 1]}, {"a": {1, 2}, "b": 0}, {"a": [1, 2]}, id="omitted key"),
        pytest.param(
            {"a": [2, 1], "b": [2, 1]}, {"b": [2, 1], "a": {1, 2}}, {"a": [1, 2], "b": [2, 1]}, id="reordered"
        ),
    ],
)
def test_only_what_was_a_set_is_sorted(plain, source, expected):
    assert with_sorted_sets(plain, source) == expected


def test_a_show_must_be_json():
    with pytest.raises(InvalidInput, match="show"):
        shown_by(object())


@pytest.mark.parametrize("before, after, outdated", [(5, 5, False), (5, 6, True), (None, 5, False), (5, None, False)])
def test_an_answer_is_outdated_if_its_wait_now_shows_something_else(before, after, outdated):
    assert is_outdated(answered(show=before), after) is outdated


def test_a_replay_discards_the_unanswered_waits_and_the_later_ones_that_showed_the_same():
    waits = {name: answered(name, 5) for name in ("passed", "outdated", "later")}
    call = StepRecord("call", "call", "succeeded", fingerprint=waits["later"].fingerprint)
    pending = PendingApprovals()
    earlier = SimpleNamespace(open_approvals=["open", "answered meanwhile"])
    pending.note_loaded([*waits.values(), answered("other", 6), call], earlier)
    for step in waits["passed"], answered("answered meanwhile"), waits["outdated"]:
        pending.note_ended(step)
    assert pending.waits_to_discard(waits["outdated"]) == {name + DISCARD for name in ("outdated", "later", "open")}


@pytest.mark.parametrize(
    "data, kind, value, is_true",
    [
        ({"approved": False}, Any, {"approved": False}, False),
        ({"approved": True}, Any, {"approved": True}, True),
        ({"approved": False}, bool, False, False),
        (True, bool, True, True),
        ({"approved": False}, bool | None, False, False),
        ({"approved": False}, Verdict, Verdict(approved=False), True),
    ],
)
def test_a_rejection_is_false_unless_it_has_the_users_own_type(data, kind, value, is_true):
    decoded = data_of("approval", answered(data=data), kind)
    assert (decoded, bool(decoded)) == (value, is_true)


@dataclass
class Review:
    amount: int = 0


class Stamped(BaseModel):
    id: UUID = Field(default_factory=uuid4)


class Aliased(Stamped):
    ok: bool = Field(alias="approved")


class Comment(TypedDict, total=False):
    text: str


class Declined(BaseModel):
    approved: Literal[False]


@pytest.mark.parametrize("kind", [Review, Review | None, Stamped])
def test_a_rejection_is_refused_by_a_type_that_reads_it_as_an_approval(kind):
    data_of("approval", answered(data={"approved": True}), kind)
    rejection = answered(data={"approved": False})
    with pytest.raises(ValueError, match="add the field approved"):
        data_of("approval", rejection, kind)
    rejection.typed = False  # as 0.16.0 stored it
    assert data_of("approval", rejection, kind) is not None


@pytest.mark.parametrize("kind", [Aliased, Declined, Declined | Stamped])
def test_a_rejection_reaches_a_type_that_can_express_it(kind):
    assert type(data_of("approval", answered(data={"approved": False}), kind)) in {Aliased, Declined}


def test_a_typed_dict_keeps_the_rejection_without_declaring_it():
    assert data_of("approval", answered(data={"approved": False}), Comment) == {"approved": False}
