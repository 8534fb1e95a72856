"""A changed command replaces the unedited file that it wrote, and needs `overwrite` for anything else."""

import json
import shutil
import sys
from pathlib import Path

import pytest

from tests.integration.inference.models.repeated_batch import (
    LEDGER,
    OUT,
    files,  # noqa: F401
    run,
)
from tests.unit.batches.bench import Listener, request_with
from wsaios import AsyncClient
from wsaios.batches.plan.planner import prepare
from wsaios.batches.run.file_run import BatchRun
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler.requests import WRITTEN_FILES, PutRecords, ScanRecords
from wsaios.scheduler.service.reuse.forecast import Forecast

CAPPED = {"token_budget": 1, "running": 1}


def results(path=OUT):
    return [json.loads(line)["result"] for line in Path(path).read_text().splitlines()]


def write_job(answer):
    sys.modules.pop("changed_job", None)
    Path("changed_job.py").write_text(f"def ask(word): return {answer!r}")


async def forget_written_files():
    async with AsyncClient(LEDGER) as client:
        keys = [each.key for each in await client.asked(ScanRecords(WRITTEN_FILES, "", "", 100, descending=False))]
        changes = [RecordChange(WRITTEN_FILES, key, None) for key in keys]
        await client.asked(PutRecords(changes))


def move_to_a_copy(monkeypatch):
    monkeypatch.chdir(shutil.copytree(Path.cwd(), Path.cwd().with_name(f"{Path.cwd().name}-copy")))


async def test_a_changed_command_replaces_its_file_in_a_copied_folder(service, monkeypatch):
    await run(limit=2)
    move_to_a_copy(monkeypatch)
    shutil.copy("in.csv", "other.csv")
    with pytest.raises(InvalidInput, match="this ledger has no record of writing it"):
        await run(source="other.csv")
    await run()
    assert (results(), len(service.prompts)) == (["TEA", "MILK", "RUM"], 3)


@pytest.mark.parametrize("is_edited", [True, False])
async def test_a_copied_folder_still_protects_edits_and_the_rows_of_a_function(monkeypatch, is_edited):
    write_job("done")
    callee = {} if is_edited else {"handler": "changed_job:ask"}
    await run(limit=2, **callee)
    move_to_a_copy(monkeypatch)
    if is_edited:
        OUT.write_text(OUT.read_text().replace("TEA", "COFFEE"))
    with pytest.raises(InvalidInput, match="overwrite"):
        await run(**callee)


async def test_an_unfinished_batch_is_paused_and_continues_when_its_command_returns(service):
    await run(limit=1)
    stopping = Listener()
    # The rate keeps the batch from finishing before it is stopped.
    request = request_with(source="in.csv", out=str(OUT), model="small", prompt="{word}?", rate="1/h")
    interrupted = BatchRun(prepare(request, Path.cwd(), lambda _: None, lambda _: None), stopping, ledger=LEDGER)
    stopping.at["run"] = interrupted.stop
    unfinished = (await interrupted.go()).id
    assert results() == ["TEA"]
    await run("{word}!", listener := Listener())
    assert f"{unfinished} stays in the ledger, paused; to write its results: wsaios batch export" in listener.notes[-1]
    assert (await run("{word}?")).id == unfinished
    assert results() == ["TEA?", "MILK?", "RUM?"]
    assert len(service.prompts) == len(set(service.prompts))


@pytest.mark.parametrize(
    "change, reason",
    [({"limit": 2}, "shrinks it"), ({"source": "other.csv"}, "belongs to")],
)
async def test_shrinking_a_file_or_replacing_that_of_another_input_needs_overwrite(service, change, reason):
    Path("other.csv").write_text("word\ntea\nmilk\n")
    await run()
    with pytest.raises(InvalidInput, match=f"{reason}.*such as out-2.jsonl, or add overwrite=True"):
        await run(**change)
    assert len(results()) == 3
    await run(**change, overwrite=True)
    assert (results(), len(service.requests)) == (["TEA", "MILK"], 3)


async def test_returning_to_an_earlier_command_does_not_replace_an_edited_file():
    await run()
    await run("{word}?")
    OUT.write_text("my notes")
    with pytest.raises(InvalidInput, match="may have been edited"):
        await run()
    assert OUT.read_text() == "my notes"
    await run("{word}?")
    assert results() == ["TEA?", "MILK?", "RUM?"]


async def test_a_run_that_may_overwrite_resumes_without_the_option():
    OUT.write_text("my notes")
    assert not (await run(fresh=True, **CAPPED)).finished
    assert (await run()).finished


async def test_a_second_file_of_a_batch_is_updated_like_the_first(service):
    await run()
    await run(out="copy.jsonl")
    Path("in.csv").write_text("id,word\na,tea\nd,gin\n")
    await run(out="copy.jsonl")
    assert (results("copy.jsonl"), len(service.requests)) == (["TEA", "GIN"], 4)


async def test_a_batch_that_two_servers_answered_fills_no_new_file(service, spare):
    first = await run(**CAPPED)
    assert (await run(base_url=spare.url)).id == first.id
    assert (await run(out="new.jsonl")).id != first.id


async def test_overwrite_runs_an_edited_function_again_and_only_once():
    job = {"handler": "changed_job:ask", "mapping": {"word": "word"}}
    write_job("old")
    await run(**job, limit=1)
    assert (await run(**job)).reused == 1
    write_job("new")
    assert [(await run(**job, overwrite=True)).ran for _ in range(2)] == [3, 0]
    assert results() == ["new"] * 3


async def test_a_file_without_a_record_of_its_writer_is_replaced_only_with_overwrite():
    await run(limit=2)
    await forget_written_files()
    with pytest.raises(InvalidInput, match="may have been edited"):
        await run("{word}?")
    await run("{word}?", overwrite=True)
    assert b"RUM?" in OUT.read_bytes()


@pytest.mark.parametrize("quiet", [False, True])
async def test_only_a_run_that_shows_its_notes_counts_the_reusable_rows(monkeypatch, quiet):
    await run(limit=2)
    forecasts = []
    answered = Forecast.answered
    monkeypatch.setattr(Forecast, "answered", lambda *given: forecasts.append(given) or answered(*given))
    request = request_with(source="in.csv", out=str(OUT), model="small", prompt="{word}")
    plan = prepare(request, Path.cwd(), lambda _: None, lambda _: None)
    summary = await BatchRun(plan, Listener(), ledger=LEDGER, quiet=quiet).go()
    assert (summary.reused, len(forecasts)) == (2, 0 if quiet else 1)
