"""Every recorded public name, parameter, command and flag still exists. Additions are allowed."""

import wsaios
from tests.compatibility.public_names import current, recorded


def test_nothing_public_was_removed():
    existing, promised = current(), recorded()
    assert {"wsaios.Scheduler.submit", "$ wsaios batch run --model"} <= set(promised)
    assert [line for line in promised if line not in existing] == []


def test_a_changed_signature_is_noticed(monkeypatch):
    monkeypatch.setattr(wsaios.Task, "result", lambda self, timeout=None: None)
    missing = set(recorded()) - current()
    assert "wsaios.Task.result(timeout_s=)" in missing
