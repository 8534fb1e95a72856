"""What remains of a failed online call."""

import json

import pytest

from wsaios.engines.invoke.failures import failure_of
from wsaios.kernel.providers.online_failures import without_server_text
from wsaios.kernel.tasks.task import Failure


def refusal(message, body):
    return Failure("ApiError", message, f"Response: {json.dumps([400, body])}")


@pytest.mark.parametrize(
    "quoted, body, kept",
    [
        ("a; secret. (bad); check the key", {"message": "a; secret.", "code": "bad"}, " (bad); check the key"),
        ("no (a; secret)", {"message": "no", "code": "a; secret", "param": "secret"}, ""),
        ('{"detail":"a; secret"}', {"detail": "a; secret"}, ""),
        ("a; secret", "a; secret", ""),
        ("a; secret", None, ""),
    ],
)
def test_a_refusal_keeps_its_status_its_code_and_our_advice(quoted, body, kept):
    reduced = without_server_text(refusal(f"http://gpu:80 answered 400: {quoted}", body))
    assert (reduced.kind, reduced.message) == ("ApiError", f"http://gpu:80 answered 400{kept}")
    assert reduced.traceback.startswith("Response: [400,")
    assert "secret" not in reduced.traceback


def test_an_unusable_answer_is_not_quoted():
    failure = Failure("UnusableAnswer", "it is not JSON: secret", "Traceback: secret")
    assert without_server_text(failure) == Failure("UnusableAnswer", "it is not JSON")


@pytest.mark.parametrize("failure", [Failure("ConnectionFailed", "gpu: refused"), refusal("a: b", {"message": "a: b"})])
def test_our_own_messages_stay_whole(failure):
    assert without_server_text(failure) == failure


def test_the_type_is_named_if_the_code_only_repeats_the_status():
    body = {"message": "secret", "code": 400, "type": "exceed_context_size_error"}
    reduced = without_server_text(refusal("gpu answered 400: secret (400); shorten it", body))
    assert reduced.message == "gpu answered 400 (exceed_context_size_error); shorten it"


@pytest.mark.parametrize("chat", ["secret", 'Traceback (most recent call last):\n  File "secret.py", line 1, in f'])
def test_an_exception_of_a_model_class_keeps_only_its_kind_and_its_place(chat):
    with pytest.raises(RuntimeError) as raised:
        raise RuntimeError(chat)
    reduced = without_server_text(failure_of(raised.value))
    assert reduced.kind == "RuntimeError"
    assert __file__ in reduced.traceback
    assert "secret" not in repr(reduced)


@pytest.mark.parametrize("failure", [Failure("KeyError", "secret"), Failure("ModelError", "KeyError: secret")])
def test_an_exception_that_was_returned_or_raised_in_another_process_is_not_quoted(failure):
    reduced = without_server_text(failure)
    assert "KeyError" in str(reduced)
    assert "secret" not in repr(reduced)
