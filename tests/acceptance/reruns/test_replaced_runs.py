"""Work that a killed command has left behind, when a later command does or does not replace it."""

import re
import signal
from contextlib import contextmanager

import pytest

from tests.acceptance.reruns.command_lines import BROKEN, EACH, TEXTS, batch, workflow
from tests.acceptance.reruns.terminals import declare, two_terminals
from tests.polling import until
from tests.servers.wsaios_serve import ADMIN_KEY

pytestmark = pytest.mark.slow
CORRECTED = EACH | {"args": {"prompt": "corrected ${item}"}}
OTHER_TEXTS = ["other 1", "other 2"]
PAUSED = "was interrupted and stays paused until you repeat its command"


@pytest.fixture
def terminal(tmp_path, request):
    url = request.getfixturevalue("postgres").fresh() if getattr(request, "param", "") == "postgres" else None
    with two_terminals(tmp_path, url) as (left, _):
        yield left


def kill(terminal, *words, number=signal.SIGKILL):
    """Kill a command at its first call, and return the id of its run."""
    terminal.stopped_at_call(1, number, *words)
    return newest_run(terminal).id


def newest_run(terminal):
    with terminal.client() as client:
        return client.runs(limit=1)[0]


def status(terminal, run):
    with terminal.client() as client:
        return client.run_status(run)


@contextmanager
def buying_no_old_text(terminal):
    before = len(terminal.bought)
    yield
    assert set(terminal.bought[before:]).isdisjoint(TEXTS)


@pytest.mark.parametrize(
    "terminal, number, options",
    [
        ("sqlite", signal.SIGKILL, ()),
        pytest.param("sqlite", signal.SIGTERM, (), marks=pytest.mark.exhaustive),
        ("sqlite", signal.SIGKILL, ("--detach",)),
        ("postgres", signal.SIGKILL, ()),
        pytest.param("postgres", signal.SIGTERM, ("--detach",), marks=pytest.mark.exhaustive),
    ],
    indirect=["terminal"],
)
@pytest.mark.regression
def test_a_service_does_not_pay_for_a_killed_run_that_was_corrected(terminal, number, options):
    killed = kill(terminal, *workflow(terminal, EACH), number=number)
    with buying_no_old_text(terminal):
        assert terminal.run(*workflow(terminal, CORRECTED), *options).err.count(f"{killed} {PAUSED}") == 1
        with terminal.serving() as service:
            service.wait_for(f"wsaios workflow resume {killed}")
            until(lambda: newest_run(terminal).ended)
    assert status(terminal, killed).state == "paused"


@pytest.mark.regression
def test_a_correction_that_fails_or_is_killed_has_replaced_the_run_too(terminal):
    first = kill(terminal, *workflow(terminal, EACH))
    second = kill(terminal, *workflow(terminal, CORRECTED))
    assert status(terminal, first).interrupted
    terminal.run(*workflow(terminal, BROKEN | {"depends_on": []}), status=1)
    assert status(terminal, second).interrupted


@pytest.mark.regression
def test_going_back_continues_the_replaced_run_and_pauses_its_correction(terminal):
    first = kill(terminal, *workflow(terminal, EACH))
    second = kill(terminal, *workflow(terminal, CORRECTED))
    terminal.run(*workflow(terminal, EACH))
    assert (status(terminal, first).state, status(terminal, second).interrupted) == ("succeeded", True)


@pytest.mark.parametrize(
    "first_options, texts, options, is_replaced",
    [
        ((), TEXTS, ("--fresh",), True),
        ((), [*TEXTS[1:], "corrected"], (), True),
        (("--out", "a.csv"), OTHER_TEXTS, ("--out", "a.csv"), True),
        (("--out", "a.csv"), TEXTS[:1], ("--out", "b.csv"), False),
        ((), OTHER_TEXTS, (), False),
        ((), TEXTS, ("--fresh", "--tenant", "acme"), False),
    ],
)
@pytest.mark.regression
def test_the_same_definition_replaces_only_a_run_of_the_same_job(terminal, first_options, texts, options, is_replaced):
    killed = kill(terminal, *workflow(terminal, EACH), *first_options)
    terminal.run(*workflow(terminal, EACH, texts=texts), *options)
    assert status(terminal, killed).state == ("paused" if is_replaced else "running")


@pytest.mark.parametrize("terminal", ["sqlite", pytest.param("postgres", marks=pytest.mark.exhaustive)], indirect=True)
@pytest.mark.regression
def test_a_correction_on_a_service_pauses_the_killed_run_but_not_a_queued_one(terminal):
    killed = kill(terminal, *workflow(terminal, EACH))
    with terminal.client() as client:
        waits = workflow(terminal, {"id": "ok", "wait_for": {"event": "ok"}})
        queued = client.run_workflow(terminal.folder / waits[2], input={"texts": TEXTS}).id
    # With another model the service holds the killed run, which otherwise might finish first.
    declare(terminal.folder, "large")
    with terminal.serving():
        assert f"{killed} {PAUSED}" in terminal.run(*workflow(terminal, CORRECTED)).err
    assert (status(terminal, killed).interrupted, status(terminal, queued).state) == (True, "running")


@pytest.mark.regression
def test_a_command_that_names_a_service_by_its_url_says_how_to_cancel_the_killed_run(terminal):
    killed = kill(terminal, *workflow(terminal, EACH))
    declare(terminal.folder, "large")
    terminal.environment["WSAIOS_API_KEY"] = ADMIN_KEY
    with terminal.serving() as service:
        url = re.search(r"http://[\d.:]+", service.out + service.err)[0]
        assert f"wsaios workflow cancel {killed}" in terminal.run(*workflow(terminal, CORRECTED), "--ledger", url).err


@pytest.mark.parametrize("options", [(), ("--detach",)])
@pytest.mark.regression
def test_a_correction_leaves_the_run_of_a_living_command_alone(terminal, options):
    owner = terminal.start(*workflow(terminal, EACH, texts=["HOLD"]))
    until(lambda: terminal.bought)
    run = newest_run(terminal).id
    said = terminal.run(*workflow(terminal, CORRECTED), *options).err
    assert (PAUSED in said, "behind" in said) == (False, False)
    assert status(terminal, run).state == "running"
    terminal.gate.set()
    owner.end()


@pytest.mark.regression
def test_a_corrected_batch_pauses_the_killed_one(terminal):
    terminal.stopped_at_call(1, signal.SIGKILL, *batch(terminal))
    with buying_no_old_text(terminal):
        assert "stays in the ledger, paused" in terminal.run(*batch(terminal, OTHER_TEXTS)).err
        with terminal.serving():
            terminal.run(*batch(terminal, ["last"], "last.jsonl"))


@pytest.mark.regression
def test_show_says_that_a_scheduler_continues_a_killed_run_and_how_to_cancel_it(terminal):
    killed = kill(terminal, *workflow(terminal, EACH))
    assert f"wsaios workflow cancel {killed}" in terminal.run("workflow", "show", killed).err
    terminal.run(*workflow(terminal, EACH, name="other"))
    shown = terminal.run("workflow", "show", killed).out
    assert "a scheduler that is started on this ledger continues it too" in shown
    assert f"wsaios workflow cancel {killed}" in shown
    terminal.run("workflow", "cancel", killed)
    with buying_no_old_text(terminal), terminal.serving():
        until(lambda: status(terminal, killed).ended)
