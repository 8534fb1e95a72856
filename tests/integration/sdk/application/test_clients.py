"""Clients in a web process: under gevent, and opened once for each test."""

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

import wsaios
from tests.integration.engines.handler_features.sites import started
from wsaios.kernel.errors import InvalidInput
from wsaios.ledger.location import locate
from wsaios.sdk.client import client as client_module


@pytest.fixture
def served_url(url):
    own = wsaios.Scheduler(url)
    own.add_handler("double", lambda number: 2 * number)
    with started(own):
        yield url


@pytest.mark.slow
def test_greenlets_share_a_client_and_can_use_djangos_orm(served_url):
    command = [sys.executable, Path(__file__).with_name("gevent_program.py"), served_url]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "[0, 2, 4, 6, 8]\n", "")


def test_a_closed_client_opens_again(served_url):
    client = wsaios.Client(served_url)
    for number in (1, 2):
        with client:
            assert client.submit("double", {"number": number}).result(timeout_s=60) == 2 * number
            client.state.set("last", number)
        with pytest.raises(InvalidInput, match="it is closed"):
            client.submit("double", {"number": 0})


def test_a_closed_async_client_opens_again_on_another_event_loop(served_url):
    client = wsaios.AsyncClient(served_url)

    async def use(number):
        async with client:
            task = await client.submit("double", {"number": number})
            doubled = await task.result(timeout_s=60)
        with pytest.raises(InvalidInput, match="it is closed"):
            await client.submit("double", {"number": 0})
        return doubled

    assert [asyncio.run(use(number)) for number in (1, 2)] == [2, 4]


def unowned_warnings(caplog):
    return [record.getMessage() for record in caplog.records if "no worker" in record.getMessage()]


@pytest.mark.parametrize("submit", ["task", "batch", "workflow"])
def test_a_client_warns_once_that_no_worker_runs_on_its_ledger(url, submit, caplog, monkeypatch):
    monkeypatch.setattr(client_module, "_LEADER_CHECK_S", 0, raising=False)
    workflow = {"name": "doubling", "steps": [{"id": "double", "handler": "double"}]}
    with wsaios.Client(url) as client:
        for number in range(2):
            if submit == "task":
                client.submit("double", {"number": number})
            elif submit == "batch":
                client.submit_many("double", [{"number": number}])
            else:
                client.run_workflow(workflow)
    (warning,) = unowned_warnings(caplog)
    assert locate(url).name in warning
    assert "WSAIOS_LEDGER" in warning


async def test_the_warning_names_the_default_ledger_by_its_absolute_path(tmp_path, caplog, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("WSAIOS_LEDGER", raising=False)
    async with wsaios.AsyncClient() as client:
        await client.submit_many("double", [{"number": 1}])
    (warning,) = unowned_warnings(caplog)
    assert str(tmp_path.resolve() / "wsaios.db") in warning


def test_a_client_does_not_warn_while_a_scheduler_runs(served_url, caplog):
    with wsaios.Client(served_url) as client:
        client.submit("double", {"number": 1})
    with wsaios.Client(served_url) as client:
        client.submit_many("double", [{"number": 1}])
    assert unowned_warnings(caplog) == []
