"""A command finds its newest batch and names what has changed, whether or not a scheduler owns the ledger."""

import asyncio
import json
import sys
from itertools import count
from pathlib import Path

import pytest

import wsaios
from tests.integration.models.test_changed_command import LEDGER, files, run  # noqa: F401
from tests.unit.sdk.batches import Listener
from wsaios.kernel.errors import LedgerOwned
from wsaios.kernel.ids import encode
from wsaios.scheduler.api.requests import BatchLookUp


async def mapped(**options):
    rows = await asyncio.to_thread(wsaios.map, [{"word": "tea"}], ledger=LEDGER, quiet=True, **options)
    return rows[0]["result"]


@pytest.fixture
def job():
    """A function whose result is the number of its call."""
    Path("changed_job.py").write_text("def ask(word): return next(calls)")
    sys.path.insert(0, str(Path.cwd()))
    module = __import__("changed_job")
    module.calls = count(1)
    return module.ask


async def test_a_fresh_batch_on_a_scheduler_is_found_without_it(job):
    async with wsaios.Scheduler(LEDGER) as scheduler:
        scheduler.add_handler("changed_job:ask", job)
        assert await mapped(handler="changed_job:ask") == 1
        assert await mapped(handler="changed_job:ask", fresh=True) == 2
        newest = (await scheduler.batches())[0].id
    async with wsaios.AsyncClient(LEDGER) as client:
        key = (await client.batches())[0].meta["key"]
        found = await client.asked(BatchLookUp(key))
    assert encode(found.batch.id, "batch") == newest


@pytest.mark.parametrize("deleted", [0, 1])
async def test_the_newest_batch_is_found_after_an_older_one_is_deleted(job, deleted):
    async with wsaios.Scheduler(LEDGER) as scheduler:
        scheduler.add_handler("changed_job:ask", job)
        assert [await mapped(handler="changed_job:ask", fresh=True) for _ in range(3)] == [1, 2, 3]
        await scheduler.delete_batch((await scheduler.batches())[-1 - deleted].id)
        assert await mapped(handler="changed_job:ask") == 3
        assert await mapped(handler="changed_job:ask", fresh=True) == 4
        assert await mapped(handler="changed_job:ask") == 4


async def test_a_scheduler_is_not_reported_as_other_settings_or_another_address(service, capsys):
    async with wsaios.Scheduler(LEDGER) as scheduler:
        scheduler.add_model("small", base_url=service.url)
        await mapped(model="small", prompt="{word}")
    await asyncio.to_thread(wsaios.map, [{"word": "tea"}], model="small", prompt="{word}", ledger=LEDGER)
    assert ": the scheduler of model/small\n" in capsys.readouterr().err
    assert service.prompts == ["tea"]


async def test_another_schema_is_not_reported_as_another_order_of_fields():
    for field in ("taste", "colour"):
        schema = {"type": "object", "properties": {field: {"type": "string"}}, "required": [field]}
        Path("schema.json").write_text(json.dumps(schema))
        await run(schema="schema.json", listener=(listener := Listener()))
    assert listener.notes[0].partition(": ")[2] == "schema"


async def test_the_advice_gives_the_declared_name_of_a_model():
    Path("wsaios.toml").write_text('[models.chat]\nmodel = "small"\n')
    async with wsaios.Scheduler(LEDGER):
        with pytest.raises(LedgerOwned, match="calls chat, so use that name"):
            await mapped(model="small", prompt="{word}")
