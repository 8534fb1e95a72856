"""Which stored answers an exception rejects, so that they are bought again."""

from types import SimpleNamespace

import pytest

from wsaios.sdk.agents.rejections import rejected_steps

ANSWER_IDS = {"first": "a", "second": "b", "third": "b", "embeddings": None}


def rejection(last_id, *attempt_ids):
    """Return an exception with the attributes of instructor's."""
    error = ValueError()
    error.last_completion = last_id and SimpleNamespace(id=last_id)
    error.failed_attempts = [SimpleNamespace(completion=SimpleNamespace(id=answer_id)) for answer_id in attempt_ids]
    return error


@pytest.mark.parametrize(
    "error, steps",
    [
        (ValueError(), []),
        (rejection(None), []),
        (rejection("a"), ["first"]),
        (rejection("b"), ["third"]),
        (rejection("b", "a", "b"), ["third", "first"]),
        (ExceptionGroup("branches", [ValueError(), rejection("a")]), ["first"]),
    ],
)
def test_only_the_answers_that_an_exception_carries_are_rejected(error, steps):
    assert rejected_steps(error, ANSWER_IDS) == steps


@pytest.mark.parametrize("link", ["__cause__", "__context__"])
def test_a_rejection_is_found_once_in_a_circular_chain(link):
    error = RuntimeError()
    cause = rejection("b")
    setattr(error, link, cause)
    setattr(cause, link, error)

    assert rejected_steps(error, ANSWER_IDS) == ["third"]
