"""The next scheduler finishes an erasure that ``kill -9`` has interrupted. ``ERASURE_STRIDE=1`` tries every commit."""

import asyncio
import os
import signal
import sys
from itertools import count

import pytest

from tests.forking import forked
from tests.integration.scheduler.erasure import contents, shop
from tests.polling import eventually
from tests.servers.wsaios_serve import ROOT
from wsaios import Erased

STRIDE = int(os.environ.get("ERASURE_STRIDE", "13"))


async def _is_erasing(url):
    return "erasures" in dict(await contents.records(url))


@pytest.mark.slow
@pytest.mark.timeout(max(120, 1200 // STRIDE))
@pytest.mark.parametrize("database", ["sqlite", "postgres"])
async def test_an_erasure_resumes_after_a_kill(database, request, tmp_path):
    resumed = 0
    for last in count(1, STRIDE):
        url = f"sqlite:///{tmp_path}/{last}.db" if database == "sqlite" else request.getfixturevalue("postgres").fresh()
        command = [sys.executable, "-m", "tests.integration.scheduler.erasure.victim", url, str(last)]
        env = {**os.environ, "PYTHONPATH": str(ROOT)}
        victim = await asyncio.to_thread(forked.run, command, env=env, capture_output=True, check=False)
        if victim.returncode == 0:
            break
        assert victim.returncode == -signal.SIGKILL, victim.stderr.decode()
        was_recorded = await _is_erasing(url)
        async with shop.build(url) as scheduler:
            if not was_recorded and not resumed:
                # It died before it had stored its intent, so nothing may be missing.
                assert (await scheduler.erase(tenant="ann", dry_run=True)).triggers == 2
                continue
            await eventually(lambda url=url: _is_erasing(url), lambda is_erasing: not is_erasing)
            assert await scheduler.erase(tenant="ann", dry_run=True) == Erased(), last
            assert await contents.places_with(url, "annsword") == set(), last
            assert [await scheduler.result(task.id) for task in await scheduler.tasks(tenant="bob")] == ["bobsword"]
        resumed += 1
    print(f"{resumed} erasures have resumed on {database}")
    assert resumed
