"""Every recorded public name, parameter, command and flag still exists. Additions are allowed."""

import wsaios
from tests.compatibility import facts
from tests.compatibility.public_names import LIST, current


def test_nothing_public_was_removed():
    assert {"wsaios.Scheduler.submit", "$ wsaios batch run --model"} <= set(facts.recorded(LIST))
    assert facts.missing(LIST, current()) == []


def test_a_changed_signature_is_noticed(monkeypatch):
    monkeypatch.setattr(wsaios.Task, "result", lambda self, timeout=None: None)
    assert "wsaios.Task.result(timeout_s=)" in facts.missing(LIST, current())
