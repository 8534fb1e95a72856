"""A rejection is false for every caller, and otherwise a dict like an approval."""

import json
import pprint
from functools import partial

import msgspec
import pydantic_core
import pytest
from rich.pretty import pretty_repr

from wsaios.engines.invoke.durable.replay.digests import digests_of_step
from wsaios.kernel.codec.rejection import Rejection

DATA = {"approved": False, "reason": "fraud"}
ANSWER = Rejection(DATA)


@pytest.mark.parametrize("module", ["__main__", "json.encoder", "pprint"])
def test_it_is_false_in_every_module(module):
    assert eval("bool(answer)", {"__name__": module, "answer": ANSWER}) is False  # noqa: S307


def test_it_is_read_like_a_dict():
    match ANSWER:
        case {"approved": False, **rest}:
            assert rest == {"reason": "fraud"}
        case _:
            pytest.fail("it is no mapping")
    assert (ANSWER["reason"], ANSWER.get("note"), dict(ANSWER), ANSWER) == ("fraud", None, DATA, DATA)


def test_a_copy_is_false_until_it_approves():
    assert [bool(copy) for copy in (ANSWER.copy(), ANSWER | {"by": "ann"}, ANSWER | {"approved": True})] == [
        False,
        False,
        True,
    ]


def test_a_check_that_asks_for_a_dict_first_sees_it():
    assert isinstance(ANSWER, dict)
    assert not ANSWER.get("approved", True)


@pytest.mark.parametrize(
    "write",
    [
        str,
        pprint.pformat,
        partial(pprint.pformat, width=10, sort_dicts=False),
        pretty_repr,
        pydantic_core.to_json,
        msgspec.json.encode,
        json.dumps,
        partial(json.dumps, indent=2),
    ],
)
def test_it_is_written_like_a_dict(write):
    assert write({"answer": ANSWER}).split() == write({"answer": DATA}).split()


def test_a_step_that_uses_it_has_the_stored_hashes_of_one_that_used_a_dict():
    def digests(answer):
        return digests_of_step(lambda _: answer, [answer], {}, "task_a")

    assert digests(ANSWER) == digests(DATA)
