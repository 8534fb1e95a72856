"""Pythons and systems that lack Linux's newer calls, such as conda-forge's builds and macOS."""

import ctypes
import fcntl
import os
import stat
import subprocess
import sys
import time
from contextlib import closing

import pytest
from typer.testing import CliRunner

from wsaios import Client, Scheduler, errors
from wsaios.cli.root import app
from wsaios.ledger.sqlite.connection import connect
from wsaios.system import files, processes, sockets


@pytest.fixture(autouse=True)
def _without_newer_calls(monkeypatch):
    for name in ("memfd_create", "pidfd_open", "fdatasync", "sched_getaffinity", "sched_setaffinity"):
        monkeypatch.delattr(os, name, raising=False)


def double(n):
    return 2 * n


def die_and_leave_a_child():
    print("last words", flush=True)
    # A fork by C code keeps the worker's pipes open.
    if not ctypes.PyDLL(None).fork():
        time.sleep(120)
    os._exit(3)


async def test_the_process_lane_runs_tasks_and_notices_a_death(tmp_path):
    scheduler = Scheduler(str(tmp_path / "work.db"), lanes={"process": 1})
    scheduler.add_handler("double", double, lane="process")
    scheduler.add_handler("die", die_and_leave_a_child, lane="process", delivery="at_most_once")
    async with scheduler:
        assert await (await scheduler.submit("double", {"n": 2})).result(timeout_s=60) == 4
        with pytest.raises(errors.TaskFailed, match="status 3"):
            await (await scheduler.submit("die")).result(timeout_s=60)


def test_doctor_and_backup_work(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("wsaios.ledger.sqlite.backup._STEP_BYTES", 0)
    monkeypatch.setattr("wsaios.ledger.sqlite.backup._SYNC_BYTES", 0)
    with Client() as client:
        client.cancel(client.submit("double").id)
    for command in (["doctor"], ["ledger", "backup", "copy.db"]):
        done = CliRunner().invoke(app, command, catch_exceptions=False)
        assert done.exit_code == 0 or "a durable write takes" in done.output, done.output
    with Client("copy.db") as client:
        assert len(client.tasks()) == 1


def test_sqlite_flushes_the_drives_cache(tmp_path):
    with closing(connect(tmp_path / "work.db")) as connection:
        assert connection.pragma("fullfsync") == 1


def test_a_dead_owner_is_recognised_without_proc(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "_PROC", tmp_path)
    with subprocess.Popen([sys.executable, "-c", ""]) as ended:
        pass
    assert (processes.started(os.getpid()), processes.started(ended.pid)) == ("running", "")


def test_memory_is_measured_without_proc(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "_PROC", tmp_path)
    assert 1 << 20 < processes.resident_bytes() < 1 << 36


@pytest.mark.parametrize("supported", [True, False])
def test_a_sync_flushes_the_drives_cache_if_the_file_system_can(monkeypatch, supported):
    synced = []

    def full_sync(descriptor, command):
        if not supported:
            raise OSError
        synced.append((command, descriptor))

    with monkeypatch.context() as patch:
        patch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
        patch.setattr(fcntl, "fcntl", full_sync)
        patch.setattr(os, "fsync", lambda descriptor: synced.append(("fsync", descriptor)))
        files.sync_data(7)
    assert synced == [(51 if supported else "fsync", 7)]


def test_the_socket_is_private_although_its_mode_cannot_be_set_before_binding(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError

    monkeypatch.setattr(os, "fchmod", refuse)
    monkeypatch.setattr("pathlib.Path.chmod", lambda *_: None)
    address = sockets.SocketAddress(tmp_path / "work.db")
    with address.bind() as bound:
        assert stat.S_IMODE(os.stat(bound.getsockname()).st_mode) == 0o600  # noqa: PTH116
    address.remove()
