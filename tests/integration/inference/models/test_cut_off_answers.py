"""An answer that ends at a token limit which nobody has set fails a row or a step, and is a result elsewhere."""

import json
from pathlib import Path

import pytest

from tests.acceptance.model_service import chat
from tests.integration.inference.models.repeated_batch import LEDGER, OUT, files, run  # noqa: F401
from wsaios import Context, Scheduler, errors


@pytest.fixture(autouse=True)
def cuts_milk(service):
    service.script = lambda request: chat("Half of", "length") if "milk" in str(request.body["messages"]) else None


def rows(path=OUT):
    return [json.loads(line) for line in Path(path).read_text().splitlines()]


def add_row():
    with Path("in.csv").open("a") as file:
        file.write("d,gin\n")


async def test_the_summary_counts_different_answers_as_one_error(service):
    service.script = lambda request: chat(request.body["messages"][-1]["content"], "length")
    (error,) = (await run()).top_errors
    assert error.rows == 3
    assert error.message.endswith("; the first answer: tea")


async def test_the_row_fails_with_its_text_and_is_asked_again_only_on_request(service):
    summary = await run()
    assert (summary.succeeded, summary.failed, summary.truncated, summary.usage.truncated) == (2, 1, 0, 0)
    (error,) = rows("out.errors.jsonl")
    assert error["type"] == "UnusableAnswer"
    assert "max_tokens" in error["message"]
    assert error["message"].endswith("Answer: Half of")

    add_row()
    assert (await run()).failed == 1
    assert rows("out.errors.jsonl") == [error]
    assert service.prompts == ["gin", "milk", "rum", "tea"]

    service.reset()
    assert (await run(retry_failed=True)).failed == 0
    assert service.prompts == ["milk"]
    assert rows()[1] == {"id": 2, "result": "MILK"}


async def test_a_limit_of_the_user_accepts_the_answer_and_buys_only_that_one(service):
    await run()
    for _ in range(2):
        assert (await run(params={"max_tokens": 2})).failed == 0
        assert rows()[1] == {"id": 2, "result": "Half of", "truncated": True}
        Path("in.csv").write_text("id,word\nx,tea\ny,milk\n")
    assert service.prompts == ["milk", "milk", "rum", "tea"]


async def test_a_reused_answer_fails_even_if_it_was_stored_as_a_result(service, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("wsaios.inference.serving.handler.with_cut_off_mark", lambda answer: answer)
        assert (await run()).truncated == 1
    add_row()
    summary = await run()
    assert (summary.failed, summary.truncated) == (1, 0)
    assert service.prompts.count("milk") == 1


async def test_a_later_stage_does_not_get_it(service):
    assert (await run(then=["model/large"], then_prompt=["Check {result}"])).failed == 1
    assert service.prompts == ["Check RUM", "Check TEA", "milk", "rum", "tea"]


async def test_a_step_fails_without_a_retry_but_other_callers_get_the_text(service):
    async def ask(context: Context, arguments: dict, many: bool = False):
        if many:
            return await context.call_many("many", "model/chat", [arguments])
        return await context.call("one", "model/chat", arguments)

    scheduler = Scheduler(LEDGER)
    scheduler.add_model("chat", "openai", model="small")
    scheduler.add_handler("ask", ask)
    async with scheduler:
        flow = {"name": "w", "steps": [{"id": "a", "model": "chat", "args": {"prompt": "milk"}}]}
        with pytest.raises(errors.RunFailed, match="cut off"):
            await (await scheduler.run_workflow(flow)).result()
        assert service.prompts == ["milk"]
        assert await (await scheduler.submit("model/chat", {"prompt": "milk"})).result() == "Half of"
        for many in (False, True):
            task = await scheduler.submit("ask", {"arguments": {"prompt": "milk"}, "many": many})
            with pytest.raises(errors.TaskFailed, match=r"cut off.*max_tokens"):
                await task.result()
        assert service.prompts == ["milk"] * 4
        limited = {"prompt": "milk", "params": {"max_tokens": 2}}
        assert await (await scheduler.submit("ask", {"arguments": limited})).result() == "Half of"
        # Durable clients send whole requests, and read the finish reason themselves.
        request = {"url": "/v1/chat/completions", "body": {"messages": [{"role": "user", "content": "milk"}]}}
        response = await (await scheduler.submit("ask", {"arguments": request})).result()
        assert response["choices"][0]["finish_reason"] == "length"

        service.reset()
        await scheduler.replay(task.id)
        assert await task.result() == ["MILK"]
