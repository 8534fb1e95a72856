"""Take the manual's recipe for a LangGraph chat through an approval, and check the history that it keeps."""

import asyncio
import runpy
import sys
from pathlib import Path
from types import ModuleType

from langchain.agents import create_agent
from langchain_core.tools import tool
from langchain_openai import ChatOpenAI
from langgraph.checkpoint.memory import InMemorySaver

from tests.acceptance.agents.support import LOG, MODEL, approve, refund
from tests.acceptance.docs.documents import DOCS, blocks
from wsaios import Scheduler
from wsaios.clients import async_http_client, http_client

MESSAGES = ["Please refund order A1.", "Thanks."]


def load_recipe():
    """Run the recipe's file, and return the application that it imports. The checkpointer outlives the handler."""
    app = sys.modules["my_app"] = ModuleType("my_app")
    model = ChatOpenAI(model=MODEL, http_client=http_client(), http_async_client=async_http_client())
    app.graph = create_agent(model, [tool(refund)], checkpointer=InMemorySaver())
    app.scheduler = Scheduler()
    app.scheduler.add_model(MODEL)
    (recipe,) = (
        block for block in blocks(DOCS / "how-to" / "extend-a-durable-agent.md") if block.file == "graph_chat.py"
    )
    Path(recipe.file).write_text(recipe.text)
    runpy.run_path(recipe.file)
    return app


async def main():
    app = load_recipe()
    async with app.scheduler as scheduler:
        tasks = [await scheduler.submit("chat", {"chat_id": "c", "message": text}, order_key="c") for text in MESSAGES]
        await approve(tasks[0])
        for task in tasks:
            await task.result(timeout_s=60)
    state = await app.graph.aget_state({"configurable": {"thread_id": "c"}})
    history = state.values["messages"]
    assert [message.type for message in history] == ["human", "ai", "tool", "ai", "human", "ai"], history
    assert [message.content for message in history if message.type == "human"] == MESSAGES
    assert Path(LOG).read_text().split() == ["approved", "refund"]


if __name__ == "__main__":
    asyncio.run(main())
