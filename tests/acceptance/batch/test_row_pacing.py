"""``batch run`` starts the rows of a function as its model has room, and still lets them all run at once."""

import json

import pytest

from tests.acceptance.model_service import model_service
from tests.windows.wine import running_program

pytestmark = pytest.mark.slow

ROWS = 400
FUNCTIONS = f"""
import asyncio

from wsaios import Context

in_progress = set()
all_rows = asyncio.Barrier({ROWS})


async def count(context: Context, text: str):
    in_progress.add(text)
    rows = len(in_progress)
    await context.call_many("ask", "model/chat", [{{"prompt": text}}])
    in_progress.remove(text)
    return rows


async def meet(context: Context, text: str):
    return await all_rows.wait()


async def ask_and_meet(context: Context, text: str):
    await context.call("ask", "model/chat", {{"prompt": text}})
    return await all_rows.wait()
"""


def results_of(folder, function):
    folder.write("job.py", FUNCTIONS)
    folder.write("wsaios.toml", '[models.chat]\nmodel = "first"\nrunning = 2\n')
    folder.write("in.csv", "text\n" + "".join(f"ticket {number}\n" for number in range(ROWS)))
    command = folder.command("batch", "run", "in.csv", "--handler", f"job:{function}", "--out", "out.jsonl")
    with (
        model_service() as service,
        running_program(command, folder.path, folder.environment(service.environment)) as program,
    ):
        assert program.finish() == 0, program.output
    return [json.loads(line)["result"] for line in (folder.path / "out.jsonl").read_text().splitlines()]


def test_rows_wait_until_their_model_has_room(folder):
    assert max(results_of(folder, "count")) < ROWS


@pytest.mark.parametrize("function", ["meet", "ask_and_meet"])
def test_rows_that_wait_for_each_other_finish(folder, function):
    assert sorted(results_of(folder, function)) == list(range(ROWS))
