"""A rejection is false for every caller, and no library writes it as an empty object."""

import io
import json
import pprint
import sys

import pydantic_core
import pytest
import yaml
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


@pytest.mark.parametrize("write", [str, pprint.pformat, pretty_repr, pydantic_core.to_json])
def test_it_is_written_like_a_dict(write):
    assert write({"answer": ANSWER}) == write({"answer": DATA})


@pytest.mark.parametrize("write", [json.dumps, lambda value: json.dump(value, io.StringIO()), yaml.safe_dump])
def test_a_library_that_needs_a_dict_refuses_it(write):
    with pytest.raises((TypeError, yaml.YAMLError)):
        write({"answer": ANSWER})


def test_it_can_be_inspected_without_pydantic(monkeypatch):
    monkeypatch.delitem(sys.modules, "pydantic_core")
    assert not hasattr(ANSWER, "__pydantic_serializer__")


def test_a_step_that_uses_it_has_the_stored_hashes_of_one_that_used_a_dict():
    def digests(answer):
        return digests_of_step(lambda _: answer, [answer], {}, "task_a")

    assert digests(ANSWER) == digests(DATA)
