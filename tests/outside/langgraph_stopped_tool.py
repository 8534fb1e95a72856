"""Stop a chat on LangGraph while its tool runs, and send another message. `durable_frameworks` checks the requests."""

import asyncio

from langchain.agents import create_agent
from langchain_core.tools import tool
from langchain_openai import ChatOpenAI

from tests.integration.sdk.chats import shop
from wsaios import Context, Scheduler
from wsaios.clients import async_http_client, durable, http_client

scheduler = Scheduler("sqlite:///work.db")
scheduler.add_model("chat")
model = ChatOpenAI(model="chat", http_client=http_client(), http_async_client=async_http_client())
graph = create_agent(model, [tool(shop.ship)])


@scheduler.handler()
async def support(context: Context, chat: str) -> str:
    history = await context.history("chat_completions")
    with durable(context, conversation=chat):
        return (await graph.ainvoke({"messages": history}))["messages"][-1].content


async def main():
    async with scheduler:
        await shop.stop_while_shipping(scheduler.chat(support, "T-1"))
    assert shop.effects == ["begun", "Oslo"]


if __name__ == "__main__":
    asyncio.run(main())
