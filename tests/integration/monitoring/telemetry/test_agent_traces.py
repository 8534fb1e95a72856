"""An agent's run is one trace, as a real OTLP/HTTP receiver gets it."""

import asyncio
import os

import pydantic_ai
import pytest

from tests.acceptance.model_service import model_service
from tests.integration.sdk.agents.helpers import approvals_of
from tests.integration.sdk.transcripts import refund_app
from tests.polling import eventually
from tests.servers.otlp import collecting, tree
from wsaios import Context, ModelOutput, Scheduler
from wsaios.clients import durable, step
from wsaios.kernel.errors import TaskFailed
from wsaios.monitoring.traces import export, recorder
from wsaios.scheduler.core.durable import functions
from wsaios.sdk import pydantic_ai as integration


class Model:
    def generate(self, inputs):
        return [ModelOutput("a secret answer", "stop", 3, 4) for _ in inputs]


@step
async def look_up(order: str) -> str:
    return "a secret result"


@step
async def refund(order: str) -> str:
    raise ValueError("a secret error")


async def support(context: Context, turns: int = 1) -> None:
    with durable(context):
        for turn in range(turns):
            await context.call("ask", "model/chat", {"prompt": f"a secret prompt {turn}"})
            await look_up(f"a secret order {turn}")
            await context.wait_for("go")


async def pydantic_support(context: Context) -> None:
    async def refund(order: str) -> str:
        return f"refunded {order}"

    agent = pydantic_ai.Agent(
        integration.ScheduledModel("chat"),
        name="clerk",
        tools=[pydantic_ai.Tool(refund, requires_approval=True)],
        capabilities=[integration.Approvals(), integration.Durability()],
    )
    with integration.durable(context):
        await agent.run("Please refund order A17")


@pytest.fixture
def collector(monkeypatch):
    for name in [name for name in os.environ if name.startswith("OTEL_")]:
        monkeypatch.delenv(name)
    monkeypatch.setattr(export, "FLUSH_S", 60)
    with collecting() as made:
        yield made


@pytest.fixture
def traced(collector, tmp_path, monkeypatch):
    monkeypatch.setattr(functions, "SUSPEND_AFTER_S", 0.0)

    def build(ratio=1, model=Model):
        config = tmp_path / "wsaios.toml"
        config.write_text(f'[traces]\nendpoint = "{collector.url}"\nsample_ratio = {ratio}\n')
        scheduler = Scheduler(str(tmp_path / "ledger.db"), config=config)
        scheduler.add_model("chat", model, price={"input": 1e4, "output": 1e4})
        scheduler.add_handler("support", support)
        return scheduler

    return build


def ancestors(span, spans):
    by_id = {other.id: other for other in spans}
    names = []
    while span := by_id.get(span.parent):
        names.append(span.name)
    return names


async def answer_wait(task, turn):
    """Send the event once the task has been suspended in its wait, so that it has to start again."""
    await eventually(task.steps, lambda steps: [step.kind for step in steps].count("wait_for") > turn)
    await eventually(task.status, lambda status: status.state == "pending")
    await task.signal("go")


@pytest.mark.parametrize("turns", [2, 14])
async def test_each_model_call_and_tool_is_one_span_inside_its_task_however_often_it_starts(traced, collector, turns):
    async with traced() as scheduler:
        task = await scheduler.submit("support", {"turns": turns})
        for turn in range(turns):
            await answer_wait(task, turn)
        await task.result()
        history = await task.history()
    spans = collector.spans
    assert [line for line in tree(spans) if not line.startswith(" ")] == ["task support"]
    assert len({span.trace for span in spans}) == 1
    assert sum(line.startswith("  ") and line[2] != " " for line in tree(spans)) == len(history) - 1
    call = ["attempt", "task model/chat", "attempt", "task support"]
    assert [ancestors(span, spans) for span in collector.named("chat chat")] == [call] * turns
    tools = collector.named("execute_tool look_up")
    assert [ancestors(span, spans) for span in tools] == [["attempt", "task support"]] * turns
    assert len({span.parent for span in tools}) == turns
    assert tools[0].attributes == {
        "gen_ai.operation.name": "execute_tool",
        "gen_ai.tool.name": "look_up",
        "gen_ai.tool.type": "function",
    }
    costs = [(span.name, cost) for span in spans if (cost := span.attributes.get("gen_ai.usage.cost")) is not None]
    assert costs == [("task model/chat", 0.07)] * turns
    assert not any(b"secret" in body for body in collector.bodies)


async def test_a_models_span_has_its_cached_and_reasoning_tokens(traced, collector):
    class Caching:
        def generate(self, inputs):
            return [ModelOutput("yes", "stop", 30, 4, cached_input_tokens=9, cache_write_tokens=7, reasoning_tokens=2)]

    async with traced(model=Caching) as scheduler:
        task = await scheduler.submit("model/chat", {"prompt": "Is it urgent?"})
        await task.result()
    [span] = collector.named("chat chat")
    counts = ("cache_read.input_tokens", "cache_write.input_tokens", "reasoning.output_tokens")
    assert [span.attributes[f"gen_ai.usage.{count}"] for count in counts] == [9, 7, 2]


@pytest.mark.parametrize("agent", [refund_app.support, pydantic_support], ids=["client", "pydantic_ai"])
async def test_an_agents_requests_and_tools_are_inside_its_task(traced, collector, monkeypatch, agent):
    with model_service() as service:
        for variable, value in service.environment.items():
            monkeypatch.setenv(variable, value)
        async with traced(model="openai") as scheduler:
            scheduler.add_handler("agent", agent)
            task = await scheduler.submit("agent")
            [wait] = await approvals_of(task)
            await eventually(task.status, lambda status: status.state == "pending")
            await task.signal(wait.name, True)
            await task.result()
    spans = [*collector.named("task model/chat"), *collector.named("execute_tool refund")]
    assert [ancestors(span, collector.spans) for span in spans] == [["attempt", "task agent"]] * 3


async def test_a_row_has_spans_for_its_failed_tool_and_its_child_batch(traced, collector):
    async def pay(context: Context) -> None:
        await context.call_many("ask", "model/chat", [{"prompt": "a"}])
        with durable(context):
            await refund("A1")

    async with traced() as scheduler:
        scheduler.add_handler("pay", pay, max_attempts=1)
        await (await scheduler.submit_many("pay", [{}])).wait()
    (tool,) = collector.named("execute_tool refund")
    (batch,) = collector.named("batch model/chat")
    assert tool.attributes["error.type"] == "ValueError"
    assert ancestors(tool, collector.spans) == ancestors(batch, collector.spans) == ["attempt", "task pay", "batch pay"]


async def test_a_replay_does_not_repeat_the_spans_of_a_long_history(traced, collector):
    async def wait_and_fail(context: Context) -> None:
        for _ in range(7):
            await context.wait_for("go")
        raise ValueError

    async with traced() as scheduler:
        scheduler.add_handler("fail", wait_and_fail, max_attempts=1)
        task = await scheduler.submit("fail")
        for turn in range(7):
            await answer_wait(task, turn)
        for _ in range(12):
            with pytest.raises(TaskFailed):
                await task.result()
            await scheduler.replay(task.id)
        with pytest.raises(TaskFailed):
            await task.result()
        starts = [change for change in await task.history() if change.to_state == "running"]
    assert [line for line in tree(collector.spans) if not line.startswith(" ")] == ["task fail!"] * 13
    assert len(collector.named("attempt")) == len(starts)


async def test_the_children_of_a_task_without_a_trace_start_none(traced, collector):
    async def ask(context: Context) -> None:
        await context.call("one", "model/chat", {"prompt": "a"})
        await context.call_many("many", "model/chat", [{"prompt": "b"}])

    async with traced(ratio=0.5) as scheduler:
        scheduler.add_handler("ask", ask)
        tasks = [await scheduler.submit("ask") for _ in range(30)]
        await asyncio.gather(*(task.result() for task in tasks))
    roots = [line for line in tree(collector.spans) if not line.startswith(" ")]
    assert set(roots) == {"task ask"}
    assert len(roots) < 30
    assert len(collector.named("chat chat")) == 2 * len(roots)


async def test_work_that_a_task_without_a_trace_submits_is_sampled_by_itself(traced, collector):
    async def submit() -> None:
        await (await scheduler.submit("model/chat", {"prompt": "a"})).result()
        await (await scheduler.submit_many("model/chat", [{"prompt": "b"}])).wait()

    async with traced(ratio=0.5) as scheduler:
        scheduler.add_handler("submit", submit)
        tasks = [await scheduler.submit("submit") for _ in range(80)]
        await asyncio.gather(*(task.result() for task in tasks))
    roots = {line for line in tree(collector.spans) if not line.startswith(" ")}
    assert roots == {"task submit", "task model/chat", "batch model/chat"}


@pytest.mark.parametrize("ratio", [1, 0.5])
async def test_a_sampled_batch_has_spans_for_the_calls_of_all_its_rows(traced, collector, monkeypatch, ratio):
    async def ask(context: Context, prompt: str) -> None:
        await context.call("one", "model/chat", {"prompt": prompt})
        await context.call_many("many", "model/chat", [{"prompt": prompt}])

    monkeypatch.setattr(recorder, "MAX_ROWS", 1)
    async with traced(ratio) as scheduler:
        scheduler.add_handler("ask", ask)
        for number in range(10):
            await (await scheduler.submit_many("ask", [{"prompt": f"{number} {row}"} for row in range(3)])).wait()
    batches = len(collector.named("batch ask"))
    assert len(collector.named("task ask")) == batches
    assert len(collector.named("task model/chat")) == 6 * batches
