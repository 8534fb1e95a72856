"""Photos and other large values reach the provider whole, stay with their tenant, and are pruned with their tasks."""

import asyncio
import json
import sys
import uuid
from contextlib import closing
from pathlib import Path

import apsw
import pytest

import wsaios
from tests.acceptance.model_service import chat
from tests.forking import forked
from tests.integration.batches.interfaces.maps import MAPS
from tests.integration.batches.interfaces.photos import ASK, data_url, photo, with_image
from tests.integration.batches.interfaces.ways import CONFIG
from wsaios import AsyncClient, Scheduler
from wsaios.kernel.errors import InvalidInput, TaskFailed
from wsaios.kernel.storage.blobs import Blob
from wsaios.sdk.admin.maintenance import prune


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("wsaios.toml").write_text(CONFIG)
    provider.script = lambda _: chat("a cat")


def images(provider):
    return sorted(each.body["messages"][-1]["content"][-1]["image_url"]["url"] for each in provider.requests)


@pytest.mark.parametrize("way", MAPS)
async def test_map_sends_paths_bytes_and_urls(way, on_lane, provider):
    large, small, url = photo(5_000_000), photo(), "https://example.com/cat.jpg"
    Path("large.jpg").write_bytes(large)  # nothing else is running
    async with way(on_lane) as (run, _):
        rows = await run([{"photo": "large.jpg"}, {"photo": small}, {"photo": url}], **ASK)
    assert [row["result"] for row in rows] == ["a cat"] * 3
    assert images(provider) == sorted([data_url(large), data_url(small), url])


def test_batch_run_sends_a_folder_of_photos(provider):
    photos = {f"{number}.jpg": photo(1_500_000) for number in range(2)}
    for name, content in photos.items():
        Path(name).write_bytes(content)
    Path("in.csv").write_text("\n".join(["photo", *photos]))
    options = ["--model", "chat", "--prompt", "What is it?", "--attach", "photo", "--out", "out.jsonl"]
    forked.run([sys.executable, "-m", "wsaios", "batch", "run", "in.csv", *options], check=True)
    assert [json.loads(line)["result"] for line in Path("out.jsonl").read_text().splitlines()] == ["a cat"] * 2
    assert images(provider) == sorted(map(data_url, photos.values()))


def test_a_missing_file_stops_the_batch_before_its_first_call(provider):
    with pytest.raises(InvalidInput, match=r"row 2.*gone\.jpg.*does not exist"):
        wsaios.map([{"photo": photo()}, {"photo": "gone.jpg"}], **ASK)
    assert not provider.requests


def test_only_an_edited_file_is_asked_again(provider):
    rows, edited = [{"photo": "a.jpg"}, {"photo": "b.jpg"}], photo()
    for row in rows:
        Path(row["photo"]).write_bytes(photo())
    wsaios.map(rows, ledger="work.db", **ASK)
    provider.requests.clear()
    Path("b.jpg").write_bytes(edited)
    wsaios.map(rows, ledger="work.db", **ASK)
    assert images(provider) == [data_url(edited)]


def test_batch_run_updates_its_output_after_a_photo_is_edited_or_added(provider):
    def run(column):
        options = ["--model", "chat", "--prompt", "What is it?", "--attach", column, "--out", "out.jsonl"]
        command = [sys.executable, "-m", "wsaios", "batch", "run", "in.csv", *options]
        return forked.run(command, capture_output=True, text=True, check=False)

    for name in ("a.jpg", "b.jpg", "c.jpg"):
        Path(name).write_bytes(photo())
    Path("in.csv").write_text("front,back\na.jpg,b.jpg\nb.jpg,a.jpg\n")
    assert run("front").returncode == 0
    provider.requests.clear()
    Path("b.jpg").write_bytes(photo())
    Path("in.csv").write_text(Path("in.csv").read_text() + "c.jpg,a.jpg\n")
    assert run("front").returncode == 0
    assert images(provider) == sorted(data_url(Path(name).read_bytes()) for name in ("b.jpg", "c.jpg"))
    assert len(Path("out.jsonl").read_text().splitlines()) == 3
    assert ": --attach" in run("back").stderr


def test_a_dry_run_abbreviates_and_counts_attachments():
    found = wsaios.map([{"photo": photo(997)}], dry_run=True, **ASK)
    assert found.attachments == 1
    assert found.first[0]["messages"][0]["content"][1]["image_url"]["url"] == "<image/jpeg, 1,000 bytes>"


async def test_a_tenant_cannot_use_the_attachment_of_another(server, provider):
    content = photo()
    first, second = (server.new_key(f"t{uuid.uuid4().hex}", "submitter") for _ in range(2))
    async with AsyncClient(server.url, api_key=first) as client:
        await client.map([{"photo": content}], **ASK)
    async with AsyncClient(server.url, api_key=second) as client:
        task = await client.submit("model/chat", with_image(Blob.of(content).reference("image/jpeg")))
        with pytest.raises(TaskFailed, match="no stored content"):
            await task.result()
    assert len(provider.requests) == 1


async def test_the_configured_limit_applies():
    Path("wsaios.toml").write_text(CONFIG + "[payloads]\nmodel_mib = 2\n")  # a small file
    async with Scheduler("sqlite:///work.db") as scheduler:
        with pytest.raises(InvalidInput, match="model_mib"):
            await scheduler.submit("model/chat", with_image(data_url(photo(2_000_000))))


async def test_large_requests_and_answers_are_whole_and_pruned_with_their_task(provider):
    def chunks():
        with closing(apsw.Connection("work.db")) as db:
            db.set_busy_timeout(30_000)
            return db.execute("select count(*) from record where collection = 'blobs.chunks'").fetchone()[0]

    url, answer = data_url(photo(1_500_000)), "x" * 1_500_000
    provider.script = lambda _: chat(answer)
    async with Scheduler("sqlite:///work.db") as scheduler:
        assert await (await scheduler.submit("model/chat", with_image(url))).result() == answer
    assert images(provider) == [url]
    await asyncio.to_thread(prune, "sqlite:///work.db", 1)
    assert chunks() == 4
    await asyncio.to_thread(prune, "sqlite:///work.db", 0)
    assert chunks() == 0
