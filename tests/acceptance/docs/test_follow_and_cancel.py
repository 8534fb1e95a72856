"""The recipes for a Cancel button and for the progress of `call_many`, run as the guide prints them."""

import asyncio

from fastapi import FastAPI, HTTPException
from httpx import ASGITransport, AsyncClient

from tests.acceptance.docs.documents import DOCS, blocks
from tests.polling import until
from wsaios import Context, Scheduler, errors
from wsaios.testing import run_app


def load_recipe(function, **names):
    guide = blocks(DOCS / "how-to" / "retry-tasks.md")
    (code,) = (block.text for block in guide if f"def {function}(" in block.text)
    exec(code, names)  # noqa: S102
    return names[function]


async def test_the_cancel_route_cancels_one_task_and_rejects_other_targets(tmp_path):
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db")
    scheduler.add_handler("job", lambda: None)
    app = FastAPI()
    load_recipe("cancel", app=app, client=scheduler, errors=errors, HTTPException=HTTPException)
    async with scheduler, AsyncClient(transport=ASGITransport(app), base_url="http://app.test") as browser:
        task = await scheduler.submit("job", delay_s=3600)
        for target in ("all", "lane:thread", "task_1000000000000"):
            assert (await browser.post(f"/jobs/{target}/cancel")).status_code == 404
        assert (await browser.post(f"/jobs/{task.id}/cancel")).json() == {"state": "cancelled"}
        assert (await browser.post(f"/jobs/{task.id}/cancel")).status_code == 409


def test_the_progress_of_call_many_counts_the_finished_rows():
    batch_progress = load_recipe("batch_progress")
    scheduler = Scheduler(grace_s=0)

    @scheduler.handler()
    async def row(number: int):
        if number == 2:
            await asyncio.Event().wait()

    @scheduler.handler()
    async def job(context: Context):
        await context.wait_for("start")
        await context.call_many("rows", "row", [{"number": number} for number in range(3)])

    with run_app(scheduler) as client:
        task = client.enqueue(job)
        assert batch_progress(client, task.id) is None
        task.signal("start")
        until(lambda: batch_progress(client, task.id) == "2 of 3")
