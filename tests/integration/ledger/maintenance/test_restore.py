"""A backup replaces a ledger whose scheduler has crashed, and the replaced ledger is kept."""

import asyncio
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.servers.postgres import programs
from wsaios import Client, Scheduler
from wsaios.kernel.errors import LedgerBroken
from wsaios.system import files

CRASH = """
import asyncio, os, sys, wsaios

async def main():
    scheduler = wsaios.Scheduler(sys.argv[1])
    scheduler.add_handler("echo", lambda text: text)
    async with scheduler:
        await (await scheduler.submit("echo", {"text": "after"})).result(60)
        os._exit(9)

asyncio.run(main())
"""


def work(ledger, text):
    async def main():
        scheduler = Scheduler(ledger)
        scheduler.add_handler("echo", lambda text: text)
        async with scheduler:
            await (await scheduler.submit("echo", {"text": text})).result(60)

    asyncio.run(main())


def crash(ledger):
    assert subprocess.run([sys.executable, "-c", CRASH, ledger], check=False, timeout=120).returncode == 9


def results(ledger):
    with Client(ledger) as client:
        return sorted(client.result(each.id) for each in client.tasks())


def contents():
    return {path.name: path.read_bytes() for path in Path().iterdir() if not path.name.endswith(("-shm", "-wal"))}


@pytest.mark.slow
def test_the_printed_command_restores_a_crashed_ledger_and_keeps_it_with_its_log(wsaios):
    work("my work.db", "before")
    said = wsaios("ledger", "backup", "my backup.db", "--ledger", "my work.db")
    saved = Path("my backup.db").read_bytes()
    crash("my work.db")
    assert "my work.db.replaced-1" in wsaios(*shlex.split(re.search(r"`wsaios (ledger restore .*)`", said)[1]))
    work("my work.db", "restored")
    wsaios("ledger", "check", "--ledger", "my work.db")
    assert results("my work.db") == ["before", "restored"]
    assert results("my work.db.replaced-1") == ["after", "before"]
    assert Path("my backup.db").read_bytes() == saved


@pytest.mark.slow
def test_a_backup_that_was_copied_beside_the_old_log_is_refused_until_it_is_restored(wsaios):
    work("wsaios.db", "before")
    wsaios("ledger", "backup", "backup.db")
    crash("wsaios.db")
    shutil.copy("backup.db", "wsaios.db")
    with pytest.raises(LedgerBroken, match="belongs to the replaced ledger; run: wsaios ledger restore"):
        work("wsaios.db", "lost")
    assert Path("wsaios.db").read_bytes() == Path("backup.db").read_bytes()
    wsaios("ledger", "restore", "backup.db")
    work("wsaios.db", "restored")
    assert results("wsaios.db") == ["before", "restored"]


@pytest.mark.slow
def test_the_printed_commands_back_up_and_restore_a_crashed_ledger_on_postgres(wsaios, postgres):
    def follow(*words):
        command = wsaios("ledger", *words, "--ledger", url, status=2).partition("run: ")[2]
        environment = {**os.environ, "PATH": f"{programs()}{os.pathsep}{os.environ['PATH']}"}
        return command, subprocess.run(command, shell=True, check=False, env=environment, timeout=120).returncode  # noqa: S602

    url = str(postgres.fresh())
    work(url, "before")
    assert follow("backup", "my work.dump")[1] == 0
    crash(url)
    assert follow("restore", "missing.dump")[1] != 0
    command, status = follow("restore", "my work.dump")
    assert status == 0
    work(url, "restored")
    wsaios("ledger", "check", "--ledger", url)
    assert results(url) == ["before", "restored"]
    kept = re.search(r"wsaios_replaced_\w+", command)[0]
    work(kept_url := re.sub(r"schema=\w+", f"schema={kept}", url), "kept")
    assert results(kept_url) == ["after", "before", "kept"]


def test_a_damaged_or_missing_ledger_is_restored_and_no_replaced_one_is_overwritten(wsaios):
    work("wsaios.db", "before")
    wsaios("ledger", "backup", "backup.db")
    for damage in ("first", "second"):
        Path("wsaios.db").write_text(damage)
        wsaios("ledger", "restore", "backup.db")
    assert [Path(f"wsaios.db.replaced-{number}").read_text() for number in (1, 2)] == ["first", "second"]
    assert "kept" not in wsaios("ledger", "restore", "backup.db", "--ledger", "new.db")
    assert results("new.db") == results("wsaios.db") == ["before"]


@pytest.mark.parametrize(
    "file, said",
    [
        ("missing.db", "there is no file"),
        ("wsaios.db", "is the ledger itself"),
        ("text.db", "not a SQLite database"),
        ("empty.db", "it is empty"),
        ("half.db", "damaged"),
    ],
)
def test_a_file_that_is_no_whole_backup_changes_nothing(wsaios, file, said):
    work("wsaios.db", "before")
    Path("text.db").write_text("text" * 1000)
    Path("empty.db").touch()
    Path("half.db").write_bytes(Path("wsaios.db").read_bytes()[:-8192])
    before = contents()
    assert said in wsaios("ledger", "restore", file, status=2)
    assert contents() == before


def test_the_ledger_is_put_back_if_the_backup_cannot_take_its_place(wsaios, monkeypatch):
    def replace(source, target):
        if source.suffix == ".restoring":
            raise PermissionError(13, "Access is denied")
        source.replace(target)

    work("wsaios.db", "before")
    wsaios("ledger", "backup", "backup.db")
    before = contents()
    monkeypatch.setattr(files, "replace", replace)
    assert "Access is denied" in wsaios("ledger", "restore", "backup.db", status=2)
    assert contents() == before


async def test_nothing_is_restored_while_a_scheduler_runs(wsaios):
    async with Scheduler("wsaios.db"):
        await asyncio.to_thread(wsaios, "ledger", "backup", "backup.db")
        assert "stop it" in await asyncio.to_thread(wsaios, "ledger", "restore", "backup.db", status=2)


def test_a_key_that_was_revoked_after_the_backup_stays_revoked(wsaios):
    def run(*words):
        return wsaios(*words, "--ledger", "work.db")

    keys = [re.search(r"wsk_([0-9a-f]+)_", run("key", "create", "--tenant", "acme"))[1] for _ in range(2)]
    run("ledger", "backup", "monday.db")
    run("key", "revoke", f"key_{keys[0]}")
    run("ledger", "restore", "monday.db")
    listed = run("key", "list")
    assert [re.search(rf"{key}.*(active|revoked)", listed)[1] for key in keys] == ["revoked", "active"]
    run("ledger", "check")
