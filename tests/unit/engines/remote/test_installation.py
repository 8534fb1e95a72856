"""Which schedulers a worker obeys."""

from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.remote.installation import Installation, installation_of

OWN = RemoteLane("celery", file="/production/wsaios.toml")
NEIGHBOUR = installation_of(RemoteLane("celery", file="/staging/wsaios.toml"))


def serving(ledger, installation, warnings=None):
    worker = Installation(OWN, lambda event, **_: warnings is None or warnings.append(event))
    assert worker.accepts(ledger, installation, abandoned=True)
    worker.joined(ledger, installation)
    return worker


def test_another_installation_is_refused_however_long_the_scheduler_is_away_and_that_is_logged_once():
    warnings = []
    worker = serving("production", "host-1/file", warnings)
    assert not any(worker.accepts("staging", "host-2/file", abandoned=each) for each in (False, True))
    assert warnings == ["ignoring the scheduler of another installation"]


def test_the_ledger_may_move_to_another_machine():
    assert serving("production", "host-1/file").accepts("production", "host-2/file", abandoned=False)


def test_a_later_ledger_of_the_same_installation_is_served():
    assert serving("first", "host/file").accepts("second", "host/file", abandoned=False)


def test_a_ledger_that_was_in_use_at_the_same_time_does_not_get_the_worker_during_a_restart():
    worker = serving("first", "host/file")
    worker.accepts("second", "host/file", abandoned=False)
    worker.accepts("first", "host/file", abandoned=False)
    assert [worker.accepts("second", "host/file", abandoned=each) for each in (False, True)] == [False, True]


def test_a_new_worker_prefers_the_scheduler_of_its_own_file():
    worker = Installation(OWN, print)
    assert not worker.accepts("staging", NEIGHBOUR, abandoned=True)
    assert worker.accepts("production", installation_of(OWN), abandoned=True)
    assert worker.accepts("staging", NEIGHBOUR, abandoned=True)


def test_a_named_worker_serves_only_schedulers_of_that_name_from_the_start():
    production, staging = (RemoteLane("celery", installation=name) for name in ("production", "staging"))
    worker = Installation(production, lambda *_, **__: None)
    asking = [installation_of(each) for each in (staging, OWN, production)]
    assert [worker.accepts(str(n), each, abandoned=True) for n, each in enumerate(asking)] == [False, False, True]
