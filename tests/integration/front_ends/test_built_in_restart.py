"""A scheduler that has added a built-in model for a command does so again after a restart."""

import asyncio

import pytest

import wsaios
from tests.integration.weights import required_weights
from wsaios.inference.weights import MINILM

pytestmark = pytest.mark.slow


async def test_the_next_scheduler_finishes_a_batch_of_a_built_in_model(tmp_path, monkeypatch):
    required_weights()
    monkeypatch.chdir(tmp_path)
    options = {"model": MINILM, "labels": ["billing", "login"], "quiet": True}
    async with wsaios.Scheduler() as first:
        await asyncio.to_thread(wsaios.map, [{"text": "I was charged twice"}], **options)
        await first.drain()
        batch = await first.submit_many(f"model/{MINILM}", [{"text": "I forgot my password"}], labels=options["labels"])
    async with wsaios.Scheduler() as second:
        view = await second.wait(batch.id, timeout_s=60)
    assert view.ended["succeeded"] == 1
