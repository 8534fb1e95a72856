"""A batch's summary counts the rows that a fallback answered, and its advice replaces only those."""

import asyncio
import json
import sys
from threading import Event

import pytest

import wsaios
from tests.acceptance.model_service import chat, model_service
from tests.forking import forked
from tests.integration.monitoring.alerts.site import DEGRADE
from tests.polling import eventually

ROWS = 6
ONLY_NARROW = DEGRADE.replace("batches = true", "lanes.narrow.batches = true")
"""Only the batch with which the test overloads that lane starts degraded mode."""


def run_command(folder, out, _capsys):
    words = ["batch", "run", "in.csv", "--model", "large", "--prompt", "{text}", "--out", out, "--quiet"]
    command = [sys.executable, "-m", "wsaios", *words, "--ledger", f"sqlite:///{folder}/work.db"]
    done = forked.run(command, cwd=folder, capture_output=True, text=True, check=True)
    return [json.loads(line)["result"] for line in (folder / out).read_text().splitlines()], done.stderr


def export(folder, batch_id):
    command = [sys.executable, "-m", "wsaios", "batch", "export", batch_id, "--out", "all.csv", "--ledger", "work.db"]
    return forked.run(command, cwd=folder, capture_output=True, text=True, check=True).stderr


def run_map(folder, _out, capsys, **options):
    rows = [{"text": f"row {row}"} for row in range(ROWS)]
    ledger = f"sqlite:///{folder}/work.db"
    results = wsaios.map(rows, model="large", prompt="{text}", ledger=ledger, quiet=True, **options)
    return [row["result"] for row in results], capsys.readouterr().err


def run_map_first_without_reuse(folder, out, capsys):
    return run_map(folder, out, capsys, reuse=False if out == "first.jsonl" else None)


@pytest.mark.slow
@pytest.mark.regression
@pytest.mark.parametrize(
    "run, advice",
    [
        (run_command, "with another --out"),
        (run_map, "call map again;"),
        (run_map_first_without_reuse, "call map again without reuse=False"),
    ],
)
async def test_a_quiet_run_names_the_fallback_and_how_to_replace_its_rows(site, tmp_path, capsys, run, advice):
    is_degraded = Event()

    def answer(request):
        if "row 2" in str(request.body):
            is_degraded.wait(60)
        return chat(request.body["model"])

    (tmp_path / "in.csv").write_text("text\n" + "".join(f"row {row}\n" for row in range(ROWS)))
    with model_service() as service:
        service.script = answer
        scheduler = site.make(ONLY_NARROW + 'fallback_models = { large = "small" }')
        for name in ("large", "small"):
            scheduler.add_model(name, base_url=service.url, running=1)
        await scheduler.start()
        first = asyncio.create_task(asyncio.to_thread(run, tmp_path, "first.jsonl", capsys))
        await eventually(lambda: len(service.requests) == 3)
        await site.degrade(scheduler)
        is_degraded.set()
        results, messages = await first
        assert results == ["large"] * 3 + ["small"] * 3
        assert "the fallback small answered 3 rows in place of large" in messages
        assert advice in messages
        assert "configuration of" not in messages
        (batch,) = (view for view in await scheduler.batches() if view.handler == "model/large")
        assert "the fallback small answered 3 rows" in await asyncio.to_thread(export, tmp_path, batch.id)

        await site.recover(scheduler)
        service.requests.clear()
        results, messages = await asyncio.to_thread(run, tmp_path, "second.jsonl", capsys)
        assert results == ["large"] * ROWS
        assert "the fallback small" not in messages
        assert service.prompts == ["row 3", "row 4", "row 5"]


@pytest.mark.slow
@pytest.mark.regression
@pytest.mark.parametrize("run", [run_command, run_map])
async def test_a_fallbacks_batch_is_continued_until_the_alert_resolves(site, tmp_path, capsys, run):
    (tmp_path / "in.csv").write_text("text\n" + "".join(f"row {row}\n" for row in range(ROWS)))
    with model_service() as service:
        service.script = lambda request: chat(request.body["model"])
        scheduler = site.make(ONLY_NARROW + 'fallback_models = { large = "small" }')
        for name in ("large", "small"):
            scheduler.add_model(name, base_url=service.url)
        await scheduler.start()
        await site.degrade(scheduler)
        other_batches = len(await scheduler.batches())
        for out in ("first.jsonl", "second.jsonl"):
            results, _ = await asyncio.to_thread(run, tmp_path, out, capsys)
            assert results == ["small"] * ROWS
        assert len(await scheduler.batches()) == other_batches + 1

        await site.recover(scheduler)
        results, _ = await asyncio.to_thread(run, tmp_path, "third.jsonl", capsys)
        assert results == ["large"] * ROWS
